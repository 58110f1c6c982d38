// Loads are atomic, isolated from each other, and equal on all replicas across batches and
// restarts.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openReader } from '#db/reader/sqlite-reader.ts';
import type { CommittedEntry, Writer } from '#db/writer/writer.ts';
import type { LoadStep } from '#protocol/load-step.ts';
import { commandEntry, effects, executeJson, temporaryDirectory, writerIn } from '../support.ts';
import { applySteps, convertedBytes, fileOf, idOf, stepEntry, stepsOf } from './support.ts';

const success = '[]';

const hashOf = (directory: string) => {
  const reader = openReader({ dataDirectory: directory, ...effects });
  try {
    return reader.contentHash();
  } finally {
    reader.close();
  }
};

const tables = (writer: Writer): string =>
  executeJson(
    writer,
    [
      "SELECT group_concat(name, ' ') FROM sqlite_schema WHERE tbl_name NOT LIKE '\\_%' ESCAPE '\\'",
    ],
    { render: 17 },
  );

const sample = `
  CREATE TABLE people(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, n REAL);
  INSERT INTO people(name, n) VALUES ('ada', 1.5), ('bob', 2);
  CREATE INDEX by_name ON people(lower(name));
  CREATE VIEW names AS SELECT name FROM people;
  CREATE TRIGGER t AFTER INSERT ON people BEGIN UPDATE people SET n = 0 WHERE id = new.id; END;
  CREATE VIRTUAL TABLE docs USING fts5(body);
  INSERT INTO docs VALUES ('the quick fox');
  CREATE TABLE blobs(b BLOB);
  INSERT INTO blobs VALUES (zeroblob(60000));
  PRAGMA user_version = 42;`;

test('a loaded file replaces the database, and later entries are applied to it', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { cluster: 'c1' });
  executeJson(writer, ['CREATE TABLE old(x)', 'INSERT INTO old VALUES (1)']);
  const bytes = convertedBytes(t, fileOf(t, sample));
  const steps = stepsOf(bytes);
  assert.ok(steps.length > 3);
  const end = steps.at(-1);
  assert.ok(end !== undefined);
  assert.equal(applySteps(writer, steps.slice(0, -1)), success);
  assert.match(tables(writer), /"old"/);
  const { appliedIndex } = writer.state;
  const batch = writer.apply([
    stepEntry(appliedIndex + 1, end),
    commandEntry(appliedIndex + 2, ["INSERT INTO people(name) VALUES ('eve')"], {
      schemaIndex: appliedIndex + 1,
    }),
    // Authorized for the old schema, so it does not run.
    commandEntry(appliedIndex + 3, ['INSERT INTO old VALUES (2)'], { schemaIndex: 1 }),
  ]);
  assert.equal(batch.replaced, true);
  assert.equal(batch.appliedIndex, appliedIndex + 3);
  assert.equal(batch.schemaIndex, appliedIndex + 1);
  assert.deepEqual(
    batch.outcomes.map(({ index }) => index - appliedIndex),
    [1, 2, 3],
  );
  assert.equal(
    executeJson(writer, ['SELECT id, name, n FROM people ORDER BY id'], { render: 17 }),
    '[{"columns":["id","name","n"],"types":["integer","text","real"],"values":[[1,"ada",1.5],[2,"bob",2],[3,"eve",0]]}]',
  );
  assert.match(
    executeJson(
      writer,
      ["SELECT count(*) FROM docs WHERE docs MATCH 'quick'", 'PRAGMA user_version'],
      { render: 17 },
    ),
    /\[\[1\]\].*\[\[42\]\]/,
  );
  writer.removeLeftovers(false);
  const before = writer.state;
  writer.close();
  // The cluster id and the position are preserved.
  const reopened = writerIn(t, directory, { cluster: 'c1' });
  assert.deepEqual(reopened.state, before);
  assert.equal(reopened.durableIndex(), before.appliedIndex);
});

/**
 * Applies entries in batches that end where `endsBatch` says, with restarts where `restart` says.
 */
const applyInBatches = (
  t: Parameters<typeof writerIn>[0],
  entries: readonly CommittedEntry[],
  endsBatch: (index: number) => boolean,
  restart: (index: number) => boolean,
) => {
  const directory = temporaryDirectory(t);
  let writer = writerIn(t, directory);
  let batch: CommittedEntry[] = [];
  for (const entry of entries) {
    batch.push(entry);
    if (!endsBatch(entry.index) && entry !== entries.at(-1)) continue;
    writer.apply(batch);
    batch = [];
    if (!restart(entry.index)) continue;
    writer.close();
    writer = writerIn(t, directory);
  }
  const { state } = writer;
  writer.close();
  const { digest, rows } = hashOf(directory);
  return { chain: Buffer.from(state.outcomeChain).toString('hex'), state, digest, rows };
};

test('replicas agree on loads, whatever their batches and restarts are', (t) => {
  const file = convertedBytes(t, fileOf(t, sample));
  const other = convertedBytes(t, fileOf(t, 'CREATE TABLE z(a); INSERT INTO z VALUES (random())'));
  const entries: CommittedEntry[] = [];
  const add = (createEntry: (index: number) => CommittedEntry): number =>
    entries.push(createEntry(entries.length + 1));
  add((index) => commandEntry(index, ['CREATE TABLE w(x)']));
  let schemaIndex = 1;
  const load = (steps: readonly LoadStep[]): void => {
    for (const step of steps) {
      add((index) => stepEntry(index, step));
      add((index) => commandEntry(index, ['INSERT INTO w VALUES (random())'], { schemaIndex }));
    }
  };
  load(stepsOf(file, 1).slice(0, 3));
  // The first load has expired in cluster time.
  for (const step of stepsOf(other, 2)) {
    add((index) => stepEntry(index, step, 60_000));
  }
  schemaIndex = entries.length;
  add((index) => commandEntry(index, ['CREATE TABLE w(x)'], { schemaIndex }));
  schemaIndex = entries.length;
  load(stepsOf(file, 3).slice(0, 2));
  load([{ kind: 'abandon', load: idOf(3), user: '', requestId: '' }]);
  load(stepsOf(file, 4));
  schemaIndex = entries.length - 1;
  add((index) => commandEntry(index, ["INSERT INTO people(name) VALUES ('z')"], { schemaIndex }));
  const never = (): boolean => false;
  const singleBatch = applyInBatches(t, entries, never, never);
  const perEntry = applyInBatches(t, entries, () => true, never);
  const restarted = applyInBatches(
    t,
    entries,
    () => true,
    () => true,
  );
  const mixed = applyInBatches(
    t,
    entries,
    (index) => index % 3 === 0,
    (index) => index % 6 === 0,
  );
  assert.equal(singleBatch.state.appliedIndex, entries.length);
  assert.equal(singleBatch.rows > 3, true);
  for (const other of [perEntry, restarted, mixed]) assert.deepEqual(other, singleBatch);
});

test('invalid chunks give a deterministic error and change nothing', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE old(x)']);
  const bytes = convertedBytes(t, fileOf(t, sample));
  const steps = stepsOf(bytes);
  const [first, second] = steps;
  const end = steps.at(-1);
  assert.ok(first !== undefined && second !== undefined && end !== undefined);
  assert.match(applySteps(writer, [end]), /another load replaced it/);
  assert.match(applySteps(writer, [second]), /a chunk is missing/);
  assert.equal(applySteps(writer, [first, first]), success);
  assert.match(applySteps(writer, [end]), /a chunk is missing/);
  assert.match(applySteps(writer, stepsOf(bytes, 2).slice(0, 1)), /another load is in progress/);
  // One chunk does not match the digest.
  const wrong = Buffer.from(bytes);
  wrong[bytes.length - 1] = 1 ^ (wrong[bytes.length - 1] ?? 0);
  const mixed = [...stepsOf(wrong).slice(1, -1), end];
  assert.match(applySteps(writer, mixed), /do not match the upload/);
  assert.match(tables(writer), /"old"/);
  const later = 30_000;
  const another = stepsOf(bytes, 2);
  assert.equal(applySteps(writer, another, later), success);
  assert.match(tables(writer), /people/);
  // A repeated step has no effect.
  executeJson(writer, ['DROP VIEW names']);
  assert.equal(applySteps(writer, another.slice(-1), later), success);
  assert.doesNotMatch(tables(writer), /names/);
});

test('a file that extends the database needs an unbroken write lock since its copy was taken', (t) => {
  const steps = stepsOf(convertedBytes(t, fileOf(t, sample)));
  const lock: LoadStep = { kind: 'lock', load: idOf(1), user: '', requestId: '' };
  /** Entry 1 creates a table; the locks follow. Times are in seconds. */
  const load = (locks: readonly number[], baseIndex: number, sentAt: number): string => {
    const writer = writerIn(t, temporaryDirectory(t));
    executeJson(writer, ['CREATE TABLE old(x)']);
    for (const at of locks) applySteps(writer, [lock], at * 1000);
    const rebasedSteps = steps.map((step) =>
      step.kind === 'database' ? { ...step, baseIndex } : step,
    );
    applySteps(writer, rebasedSteps, sentAt * 1000);
    applySteps(writer, [{ ...lock, kind: 'abandon' }]);
    return tables(writer);
  };
  assert.match(load([0, 20, 40], 2, 60), /people/);
  assert.match(load([], 1, 0), /"old"/, 'never locked');
  assert.match(load([0], 1, 0), /"old"/, 'copied before the lock');
  assert.match(load([0], 2, 30), /"old"/, 'expired');
  assert.match(load([0, 30], 2, 31), /"old"/, 'expired and taken again');
});
