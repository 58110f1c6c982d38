// Deleted rows, the values of requests and the data of a cluster's first day do not come back.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { fileOf } from '#test/db/load/support.ts';
import { bootstrapOptions, emptyDisk, prepareBootstrap } from '#test/harness/bootstrap.ts';
import { serving } from '#test/harness/node.ts';
import { untilArchived } from './stores.ts';

test('a node that began with restore.auto', async (t) => {
  const cluster = await prepareBootstrap(1);
  t.after(() => cluster.remove());
  const node = cluster.node(0);
  const pathOf = (name: string) => join(cluster.directory, name);
  const [store, storeFile] = [pathOf('store'), pathOf('store.json')];
  mkdirSync(store);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }), { mode: 0o600 });
  const firstDay = fileOf(
    t,
    `CREATE TABLE person(name); CREATE INDEX by_name ON person(lower(name));
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000)
    INSERT INTO person SELECT 'erased-' || i FROM n; INSERT INTO person VALUES ('kept')`,
  );
  const settings = [
    ...bootstrapOptions(cluster),
    `--backup.auto.store=${storeFile}`,
    '--backup.auto.interval=1h',
    `--restore.auto.file=${firstDay}`,
    '--db.foreignKeys=true',
    '--db.slowStatementMs=1',
  ];
  const running = await node.serve(...settings);
  const archived = () =>
    untilArchived(async () => JSON.parse(await cluster.responseText(0, '/status')));
  await archived();
  await cluster.execute(0, ["DELETE FROM person WHERE name <> 'kept'"]);
  await archived();
  const run = (...args: readonly string[]) => cluster.command(args);

  await t.test('hands out no file with deleted values', async () => {
    const restored = pathOf('restored.sqlite');
    await run('restore', '--store', storeFile, '--output', restored).expectExit();
    const files = [readFileSync(restored, 'latin1')];
    for (const query of ['', '?fmt=sql', '?fmt=delete'])
      files.push(await cluster.responseText(0, `/db/backup${query}`));
    for (const file of files)
      assert.deepEqual([/kept/.test(file), /erased-/.test(file)], [true, false]);
    const database = new Database(restored, { readonly: true });
    t.after(() => database.close());
    assert.deepEqual(database.prepare('SELECT rowid, name FROM person').raw().all(), [
      [1001, 'kept'],
    ]);
  });

  await t.test('names --fill if an undo lacks the value of an added column', async () => {
    await cluster.execute(0, [
      'CREATE TABLE post(id INTEGER PRIMARY KEY); INSERT INTO post VALUES (1)',
    ]);
    await cluster.execute(0, ['DELETE FROM post']);
    await cluster.execute(0, ['ALTER TABLE post ADD hidden bool NOT NULL']);
    await archived();
    const undo = [
      'undo',
      '--store',
      storeFile,
      '--text',
      'DELETE FROM post',
      '--output',
      pathOf('undo.sql'),
    ];
    assert.match((await run(...undo).expectExit(5)).stderr, /Pass --fill post.hidden=VALUE/);
    await run(...undo, '--fill', 'post.hidden=1').expectExit();
    await cluster.responseText(0, '/db/load', readFileSync(pathOf('undo.sql'), 'utf8'));
    assert.deepEqual(await cluster.query(0, 'SELECT * FROM post'), [[1, 1]]);
  });

  await t.test('logs no value of a request, and the exact sequence of a queued write', async () => {
    const sql = "INSERT INTO person SELECT json_extract('{}', 'Lovelace')";
    for (const path of ['/db/execute', '/db/request?transaction'])
      assert.match(await cluster.responseText(0, path, JSON.stringify([sql])), /Lovelace/);
    assert.match(await cluster.responseText(0, '/db/load?plan=write', sql), /Lovelace/);
    const body = JSON.stringify([["INSERT INTO person SELECT json_extract('{}', ?)", 'Lovelace']]);
    const response = await cluster.responseText(0, '/db/execute?queue&wait', body);
    const [, sequence] =
      /Lovelace.*"sequence_number":(\d+)/.exec(response) ?? assert.fail(response);
    const [line] = await running.waitForOutput(/^.*a queued write failed.*$/m);
    assert.match(line, new RegExp(`"${sequence}".*statement_failed`));
    assert.doesNotMatch(running.stderr, /Lovelace/);
  });

  await t.test('waits once its volume is lost, until it is told to begin again', async () => {
    await node.stop();
    emptyDisk(node);
    const waiting = node.start(...settings);
    const [, newest] = await waiting.waitForOutput(
      /the store has backups.*remove restore\.auto.*beginEmptyAfter=(\S+)/,
    );
    assert.doesNotMatch(waiting.stderr, serving);
    await node.stop();
    await node.serve(...settings, `--backup.auto.beginEmptyAfter=${newest}`);
    assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM person'), [[1001]]);
  });
});
