// Runs the commands of docs/guides/undo.md on a node, with a table as an ORM maintains one.
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { examplesIn, withNumbers } from '#test/backup/undo/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { runScript } from '#test/e2e/support/run-script.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

const rowCount = 1000;
const stamp = "updated_at = strftime('%FT%H:%M:%f'), version = version + 1";

/** Appends a character to one title after another, as an ORM saves a post. It never retries. */
const startEditing = (cluster: Cluster) => {
  const state = { edits: 0, isRunning: true };
  const run = async (): Promise<void> => {
    for (; state.isRunning; state.edits++) {
      const id = (state.edits % rowCount) + 1;
      await cluster.execute(0, [
        `UPDATE posts SET title = title || '+', ${stamp} WHERE id = ${id}`,
      ]);
      await setTimeout(20);
    }
  };
  const running = run();
  return {
    editMore: () => {
      const goal = state.edits + 3;
      return eventually('the application edits', async () => state.edits >= goal);
    },
    stop: async (): Promise<number> => {
      state.isRunning = false;
      await running;
      return state.edits;
    },
  };
};

test('the guide undoes mistakes in a table with updated_at', requires('sqlite3'), async (t) => {
  const cwd = temporaryDirectory(t);
  const [store, path] = [join(cwd, 'backups.json'), join(cwd, 'store')];
  mkdirSync(path);
  writeFileSync(store, JSON.stringify({ type: 'directory', path }));
  const cluster = await startPatientCluster(
    1,
    `backup.auto: { store: '${store}', interval: 1h }\n`,
  );
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => cluster.remove());
  const shell = (commands = '', index = 0): Promise<string> =>
    runScript(cluster, commands.replaceAll('812', `${index}`), cwd);
  const status = async (key: string) =>
    Number((await cluster.request(0, `/status?key=${key}`)).json);
  const write = async (...statements: string[]): Promise<number> => {
    await cluster.execute(0, statements);
    return status('store.db_applied_index');
  };
  const awaitArchive = async (): Promise<void> => {
    const index = await status('store.db_applied_index');
    await eventually(
      'the archive has no lag',
      async () => (await status('archive.archived_index')) >= index,
    );
  };
  await write(
    'CREATE TABLE posts(id INTEGER PRIMARY KEY, author, title, status, updated_at, version DEFAULT 0)',
    `${withNumbers(rowCount)} INSERT INTO posts(id, author, title, status)
      SELECT i, i % 10, '', iif(i % 2, 'public', 'it''s hidden') FROM n`,
  );
  await eventually('there is a backup', () => shell('stockade backups').catch(() => undefined));
  const statuses = 'SELECT id, status FROM posts';
  const before = await cluster.query(0, statuses);
  const mistake = `UPDATE posts SET status = 'draft', ${stamp}`;

  await t.test('all rows are undone under edits, and no edit is lost', async () => {
    const index = await write(mistake);
    const application = startEditing(cluster);
    cleanup.defer(async () => void (await application.stop()));
    await application.editMore();
    await awaitArchive();
    await assert.rejects(
      shell('stockade undo 812 --output undo.sql', index),
      /--keep-columns updated_at,version; version counters and caches/,
    );
    const [undo, restore] = examplesIn('Columns that every edit changes')[0]?.split('\n') ?? [];
    assert.match(
      await shell(`${undo} 2>&1`, index),
      /posts +0 +1000 +0\n.*posts.version: \d+ rows keep.*will not notice the undo/s,
    );
    await application.editMore();
    await shell(restore);
    await application.editMore();
    const edits = await application.stop();
    assert.deepEqual(await cluster.query(0, statuses), before);
    assert.deepEqual(await cluster.query(0, 'SELECT sum(length(title)), sum(version) FROM posts'), [
      [edits, rowCount + edits],
    ]);
    await assert.rejects(
      shell(restore),
      /a row has changed since the file was written: posts, id = 1;/,
    );
  });

  await t.test('after a change of the schema, rows and a column are copied back', async () => {
    const rows = 'SELECT id, author, title, status FROM posts';
    const original = await cluster.query(0, rows);
    const index = await write(mistake, 'DELETE FROM posts WHERE author = 7');
    await write('ALTER TABLE posts ADD abstract');
    await write(
      'ALTER TABLE posts RENAME abstract TO summary',
      "UPDATE posts SET status = 'later' WHERE id = 1",
    );
    await awaitArchive();
    await assert.rejects(
      shell('stockade undo 812 --output refused.sql', index),
      /since altered.*"Copy data back" in docs\/guides\/undo.md/s,
    );
    for (const commands of examplesIn('Copy data back')) await shell(commands, index);
    assert.deepEqual(await cluster.query(0, 'SELECT status FROM posts WHERE id = 1'), [['later']]);
    await write("UPDATE posts SET status = 'public' WHERE id = 1");
    assert.deepEqual(await cluster.query(0, rows), original);
  });
});
