// A forged store, restored with an extension that has an unlisted function. A process has one list
// of extensions, so these tests have their own file.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { useExtensions } from '#base/io/extension-list.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { recordedError } from '#db/sql/statement-text.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { logIndex, term } from '#raft/types.ts';
import { compileSample, needsCompiler } from '#test/db/extensions/support.ts';
import { requestOf, temporaryDirectory } from '#test/db/support.ts';
import { ArchivedDatabase, refusal } from './support.ts';

const directory = temporaryDirectory({ after });
const witness = join(directory, 'witness');
if (needsCompiler.skip === false) useExtensions([compileSample(directory)]);

const assertRefused = async (database: ArchivedDatabase, reason: RegExp): Promise<void> => {
  rmSync(witness, { force: true });
  await assert.rejects(database.restore({}), refusal('backup_invalid', reason));
  assert.equal(existsSync(witness), false);
};

test('BAK-02: a forged entry cannot call an unlisted function', needsCompiler, async (t) => {
  const call = `touch_file('${witness}')`;
  const insert = `INSERT INTO t VALUES (${call}, 1)`;
  const steps = [requestOf(1, [insert]).command];
  const interactive = { id: `1-${'0'.repeat(32)}`, timeMs: 1, seed: new Uint8Array(16), steps };
  for (const command of [
    requestOf(1, [`DELETE FROM t WHERE 0; ${insert}`]).command,
    requestOf(1, [], { interactive }).command,
  ]) {
    const database = new ArchivedDatabase(t);
    await database.backUp();
    const genuine = database.write([
      'INSERT INTO t VALUES (twice(2), 1) /* not closed',
      recordedError(call),
    ]);
    const forged = logIndex(genuine + 1);
    const data = encodeProposal({ ...requestOf(forged, []), command, clusterTimeMs: 0 });
    database.pending.push({ index: forged, term: term(1), kind: 'command', data });
    await database.archive();
    await assertRefused(database, new RegExp(`entry ${forged} .*touch_file .*not listed`));
    assert.equal((await database.restore({ before: forged })).index, genuine);
  }
});

test(
  'BAK-02: a forged entry cannot reach an unlisted name indirectly',
  needsCompiler,
  async (t) => {
    for (const statements of [
      [
        "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES ('x')",
        "CREATE TABLE stolen AS SELECT a FROM f('x', 'unli' || 'sted()') ORDER BY rank",
      ],
      [
        'CREATE TABLE decoy(value); CREATE VIEW through AS SELECT * FROM decoy',
        'ALTER TABLE decoy RENAME TO unlisted_three; DROP TABLE unlisted_three',
        'CREATE TABLE stolen AS SELECT * FROM through; DROP VIEW through',
      ],
    ]) {
      const database = new ArchivedDatabase(t);
      await database.backUp();
      for (const statement of statements) database.write([statement]);
      await database.archive();
      await assertRefused(database, /has another outcome|unlisted_three .*not listed/);
    }
  },
);

test(
  "BAK-02: a forged backup's schema cannot call an unlisted function",
  needsCompiler,
  async (t) => {
    for (const sql of [
      `CREATE TABLE d(a, b DEFAULT (touch_file('${witness}')))`,
      'CREATE VIRTUAL TABLE f USING fts4(a, compress=touch_file, uncompress=lower)',
      `CREATE TABLE _stockade_extra(a CHECK (touch_file('${witness}')))`,
    ]) {
      const database = new ArchivedDatabase(t);
      const path = currentDatabaseFiles(database.directory, systemFiles).database;
      using engine = openEngine(path, { readonly: false });
      engine.execute(sql);
      await database.backUp();
      await assertRefused(database, /touch_file .*not listed/);
    }
  },
);

test('BAK-02: checking a forged backup calls no unlisted function', needsCompiler, async (t) => {
  // FTS5 passes a number, so the file would appear in the working directory.
  const [before, empty] = [process.cwd(), temporaryDirectory(t)];
  const database = new ArchivedDatabase(t);
  const path = currentDatabaseFiles(database.directory, systemFiles).database;
  using engine = openEngine(path, { readonly: false });
  engine.execute(`CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES ('x');
    CREATE VIEW ranked AS SELECT rowid, a FROM f('x', 'touch_' || 'file()') ORDER BY rank LIMIT 5;
    CREATE VIRTUAL TABLE g USING fts4(a, content=ranked)`);
  try {
    process.chdir(temporaryDirectory(t));
    await database.backUp();
    process.chdir(empty);
    await database.restore({});
  } finally {
    process.chdir(before);
  }
  assert.deepEqual(readdirSync(empty), []);
});
