// `stockade purge` and docs/guides/erasing-data.md, judged by a search of the files' bytes.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { filesBelow } from '#base/io/file-streams.ts';
import { idempotencyRetentionMs } from '#base/limits.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { encodeLoadStep, loadIdBytes } from '#protocol/load-step.ts';
import { Purge } from '#server/purge/purge.ts';
import { openSink } from '#test/cluster/cdc/sink.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { contentHashes } from '#test/e2e/support/writes.ts';
import { Cluster, keysOff } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { readFileIfExists } from '#test/harness/files.ts';
import { prepareEmptyCluster, runThree } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { makeLeader, openNodePair } from '#test/server/node-pair.ts';
import { mountSmallDisk } from '#test/support/small-disk.ts';

process.umask(0o077);

const guide = readFileSync(
  join(import.meta.dirname, '../../../docs/guides/erasing-data.md'),
  'utf8',
);
const [deleteArgs = [], purgeArgs = [], listArgs = []] = Array.from(
  guide.matchAll(/^stockade (.*)$/gm),
  ([, line = '']) => Array.from(line.matchAll(/"(.*?)"|\S+/g), ([word, quoted]) => quoted ?? word),
);

const markerCount = 5000;
/** A full-text index omits the prefix that a term shares with the one before, so the end counts. */
const markerOf = (number: number): string =>
  `${createHash('md5').update(String(number)).digest('hex')}erased${number}x`;
const markersIn = (text: string): number => new Set(text.match(/erased\d+x/g)).size;

/** The number of markers in each file that has any. */
const search = async (directory: string): Promise<Record<string, number>> => {
  const found: Record<string, number> = {};
  for (const path of await filesBelow(directory)) {
    const text = readFileIfExists(path);
    const isPacked = path.endsWith('.gz') && text !== '';
    const count = markersIn(
      isPacked ? gunzipSync(Buffer.from(text, 'latin1')).toString('latin1') : text,
    );
    if (count > 0) found[path.slice(directory.length)] = count;
  }
  return found;
};

const schema = [
  'CREATE TABLE person(id INTEGER PRIMARY KEY, email TEXT, note TEXT)',
  'CREATE INDEX by_note ON person(note)',
  'CREATE VIRTUAL TABLE search USING fts5(note, content=person, content_rowid=id)',
  'CREATE VIRTUAL TABLE "old search" USING fts4(note)',
  "CREATE VIRTUAL TABLE terms USING fts5(note, content='', contentless_delete=1)",
  'CREATE VIRTUAL TABLE places USING rtree(id, x0, x1)',
  `CREATE TRIGGER added AFTER INSERT ON person BEGIN
    INSERT INTO search(rowid, note) VALUES (new.id, new.note);
    INSERT INTO "old search"(rowid, note) VALUES (new.id, new.note);
    INSERT INTO terms(rowid, note) VALUES (new.id, new.note); END`,
  `CREATE TRIGGER removed AFTER DELETE ON person BEGIN
    INSERT INTO search(search, rowid, note) VALUES ('delete', old.id, old.note);
    DELETE FROM "old search" WHERE rowid = old.id;
    DELETE FROM terms WHERE rowid = old.id; END`,
];

test('of 5,000 deleted markers, none stays on a member, or in the store after its retention', async (t) => {
  const sink = await openSink(t);
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const pathOf = (name: string): string => join(cluster.directory, name);
  const store = pathOf('store');
  mkdirSync(store);
  writeFileSync(pathOf('backups.json'), JSON.stringify({ type: 'directory', path: store }));
  writeFileSync(pathOf('ca.pem'), sink.ca);
  const settings = [
    '--cdc.enabled=true',
    `--cdc.endpoint=${sink.url}`,
    `--cdc.tls.ca=${pathOf('ca.pem')}`,
    `--backup.auto.store=${pathOf('backups.json')}`,
    '--backup.auto.drillInterval=off',
    // An election would fail a purge.
    '--raft.electionMs=5000',
  ];
  const rareBackups = [...settings, '--backup.auto.interval=1h'];
  const nodes = await runThree(cluster, ...rareBackups);
  const run = async (args: readonly string[], input?: string) => {
    const command = cluster.command(args, { input });
    return { code: await command.waitForExit(), output: command.stderr + command.stdout };
  };
  const atFollower = [...purgeArgs, '--data', cluster.node(1).directory];

  await cluster.execute(0, schema);
  sink.response = () => ({ status: 503 });
  for (let first = 0; first < markerCount; first += 1000) {
    const rows = Array.from(
      { length: 1000 },
      (_, at) => `('ada@example.com', '${markerOf(first + at)}'), ('bob@example.com', 'kept')`,
    );
    const insert = `INSERT INTO person(email, note) VALUES ${rows.join()}`;
    await cluster.execute(0, [insert, 'ANALYZE']);
  }
  await contentHashes(cluster, 3);
  await nodes[2]?.stop();
  await eventually(
    'the store has markers',
    async () => Object.keys(await search(store)).length > 0,
  );
  renameSync(store, pathOf('away'));
  assert.equal((await run([...deleteArgs, '--data', cluster.node(0).directory])).code, 0);
  mkdirSync(cluster.node(0).pathOf('data/diverged'));
  writeFileSync(cluster.node(0).pathOf('data/diverged/state.sqlite'), markerOf(0));
  const before = JSON.stringify(await search(cluster.node(0).directory));
  t.diagnostic(before);
  for (const place of ['/db/', '/raft/', '/changes/']) assert.ok(before.includes(place), place);

  await t.test('it warns, and needs a confirmation', async () => {
    const { code, output } = await run(atFollower);
    assert.equal(code, exitCodes.safetyCheck);
    assert.match(output, /writes will wait.*--force/s);
  });

  await t.test('it names a member that is down, and keeps what is still needed', async () => {
    const { code, output } = await run([...atFollower, '--force', '--wait', '10s']);
    assert.notEqual(code, 0);
    assert.match(output, /n1: NOT purged: .*until the archive has.*until the webhook has/);
    assert.match(output, /n3: NOT purged: it is not connected/);
    renameSync(pathOf('away'), store);
    sink.response = () => ({ status: 200 });
    const delivered = (): string => sink.accepted.map(({ body }) => body).join();
    await eventually('the delete arrives', async () => delivered().includes('"DELETE"'));
    assert.equal(markersIn(delivered()), markerCount);
    assert.doesNotMatch(delivered(), /GAP/);
    assert.match((await run([...atFollower, '--force'])).output, /n2: purged.*n3: NOT/s);
  });

  await t.test('after an interruption, and under writes, it purges every member', async () => {
    await cluster.node(2).serve(...rareBackups);
    const interrupted = cluster.command([...atFollower, '--force']);
    await interrupted.waitForOutput(/rewriting/);
    await interrupted.stop();
    const purging = run(atFollower, 'yes\n');
    const write = () => cluster.execute(0, ["INSERT INTO person(note) VALUES ('new')"]);
    const { code, output } = await eventually('the purge ends', async () => {
      await write();
      return Promise.race([purging, Promise.resolve(undefined)]);
    });
    t.diagnostic(output);
    assert.equal(code, 0, output);
    for (const at of [0, 1, 2]) assert.deepEqual(await search(cluster.node(at).directory), {});
    assert.match(output, /tables places,.*ends after 20.*free blocks.*bucket/s);
    const index = Number(/before entry (\d+)/.exec(output)?.[1]);
    await eventually('the backup is stored', async () => {
      const leader = Number(/n(\d): starting a backup/.exec(output)?.[1]) - 1;
      const { backups } = JSON.parse((await cluster.request(leader, '/status')).text);
      return backups.last_stored?.index >= index;
    });
    assert.match(readFileIfExists(cluster.node(2).pathOf('data/audit/audit.log')), /erase for n2/);
    assert.equal(new Set(await contentHashes(cluster, 3)).size, 1);
    const verified = await run(['backups', 'verify', '--store', pathOf('backups.json')]);
    assert.equal(verified.code, 0, verified.output);
  });

  await t.test('the other rows survive a restart, and retention cleans the store', async () => {
    assert.notDeepEqual(await search(store), {});
    await cluster.stop();
    const retention = ['--backup.auto.interval=2s', '--backup.auto.keepFor=2s'];
    const restarted = [0, 2].map((at) => cluster.node(at).start(...settings, ...retention));
    for (const node of restarted) await node.waitForOutput(/"msg":"serving"/);
    assert.deepEqual(
      await cluster.query(2, "SELECT count(*) FROM search('kept')", 'linearizable'),
      [[5000]],
    );
    await eventually('the store has no marker', async () => {
      await cluster.tryExecute(0, ["INSERT INTO person(note) VALUES ('later')"]);
      return Object.keys(await search(store)).length === 0;
    });
    await cluster.stop();
    const listed = await run(listArgs.map((arg) => (arg.endsWith('.json') ? pathOf(arg) : arg)));
    t.diagnostic(listed.output);
    assert.equal(listed.code, 0, listed.output);
  });
});

test('a full-text index whose deleted terms survive optimize is rebuilt, or named', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.stop());
  const indexes = {
    own: '',
    external: ', content=person',
    partial: ', content=person',
    bare: ", content=''",
  };
  // A segment for each row gives an index several levels, which a large delete then empties.
  const addRows = (name: string) =>
    Array.from(
      { length: 1000 },
      (_, at) => `INSERT INTO ${name}(rowid, note) SELECT id, note FROM person WHERE id = ${at};
        INSERT INTO ${name}(${name}) VALUES ('flush')`,
    ).join(';');
  const rows = Array.from({ length: 999 }, (_, at) => `(${at + 1}, '${markerOf(at)}')`);
  await cluster.execute(0, [
    'CREATE TABLE person(id INTEGER PRIMARY KEY, note)',
    `INSERT INTO person VALUES (0, 'kept'), ${rows.join()}`,
  ]);
  for (const [name, options] of Object.entries(indexes)) {
    await cluster.execute(0, [`CREATE VIRTUAL TABLE ${name} USING fts5(note${options})`]);
    await cluster.execute(0, [addRows(name)]);
    const deleted = name === 'partial' ? 'true' : 'id > 0';
    await cluster.execute(0, [
      name === 'own'
        ? 'DELETE FROM own WHERE rowid > 0'
        : `INSERT INTO ${name}(${name}, rowid, note) SELECT 'delete', * FROM person WHERE ${deleted}`,
    ]);
  }
  await cluster.execute(0, ['DELETE FROM person WHERE id > 0']);
  const purge = async (succeeds = true): Promise<string> => {
    const { code, stdout, stderr } = await stockade([
      'purge',
      '--force',
      '--data',
      cluster.directory,
    ]);
    assert.equal(code === 0, succeeds, stdout + stderr);
    return stdout;
  };
  assert.match(await purge(false), /virtual tables bare, until.*indexes partial, which differ/s);
  assert.notDeepEqual(await search(cluster.directory), {});
  const counts = Object.keys(indexes).map((name) => `(SELECT count(*) FROM ${name}('kept'))`);
  assert.deepEqual(await cluster.query(0, `SELECT ${counts.join()}`), [[1, 1, 0, 1]]);
  await cluster.execute(0, ['DROP TABLE bare', "INSERT INTO partial(partial) VALUES ('rebuild')"]);
  assert.doesNotMatch(await purge(), /purge again/);
  assert.deepEqual(await search(cluster.directory), {});
});

test('stale indexes and orphans fail a purge, and the guide erases rows that cascade', async (t) => {
  const cluster = await Cluster.startWith(keysOff, [], 1);
  t.after(() => cluster.stop());
  const run = async (args: readonly string[], succeeds = true): Promise<string> => {
    const { code, stdout, stderr } = await stockade([...args, '--data', cluster.directory]);
    assert.equal(code === 0, succeeds, stdout + stderr);
    return stdout;
  };
  const purge = (succeeds = true) => run([...purgeArgs, '--force'], succeeds);
  const indexes = { replaced: 'fts5', plain: 'fts5', old: 'fts4' };
  await cluster.execute(0, [
    'CREATE TABLE person(id INTEGER PRIMARY KEY, email)',
    'CREATE TABLE visit(person REFERENCES person ON DELETE CASCADE, note)',
    'CREATE TABLE tag(person REFERENCES person ON DELETE CASCADE PRIMARY KEY) WITHOUT ROWID',
    ...Object.entries(indexes).map(
      ([name, module]) => `CREATE VIRTUAL TABLE ${name} USING ${module}(email, content=person)`,
    ),
    `CREATE TRIGGER added AFTER INSERT ON person BEGIN
      INSERT INTO replaced(rowid, email) VALUES (new.id, new.email);
      INSERT INTO plain(rowid, email) VALUES (new.id, new.email);
      INSERT INTO old(docid, email) VALUES (new.id, new.email); END`,
    `CREATE TRIGGER removed AFTER DELETE ON person BEGIN
      INSERT INTO replaced(replaced, rowid, email) VALUES ('delete', old.id, old.email);
      DELETE FROM plain WHERE rowid = old.id;
      DELETE FROM old WHERE docid = old.id; END`,
    `INSERT INTO person VALUES (1, 'ada@example.com'), (2, '${markerOf(2)}'), (3, 'kept')`,
    "INSERT OR REPLACE INTO person VALUES (2, 'other')",
    `INSERT INTO visit VALUES (1, '${markerOf(1)}'), (2, '${markerOf(3)}'), (3, 'kept')`,
    'INSERT INTO tag VALUES (2)',
    'DELETE FROM person WHERE id = 2',
  ]);
  await run(deleteArgs);
  assert.deepEqual(await cluster.query(0, 'SELECT person FROM visit'), [[2], [3]]);
  const output = await purge(false);
  t.diagnostic(output);
  assert.match(output, /n1: purged, except/);
  const differing = /indexes (.*), which differ/.exec(output)?.[1]?.split(', ');
  assert.deepEqual(differing?.sort(), Object.keys(indexes).sort());
  assert.match(output, /lost their parent.* 1 in visit \(rowid 2 without person\); 1 in tag/);

  await cluster.execute(
    0,
    Object.keys(indexes).map((name) => `INSERT INTO ${name}(${name}) VALUES ('rebuild')`),
  );
  assert.doesNotMatch(await purge(false), /which differ/);
  await cluster.execute(0, ['DELETE FROM visit WHERE rowid = 2; DELETE FROM tag']);
  assert.match(await purge(), /n1: purged\n/);
  assert.deepEqual(await search(cluster.directory), {});

  await cluster.execute(0, [
    'CREATE VIEW shown AS SELECT id, email FROM person',
    'CREATE VIRTUAL TABLE viewed USING fts5(email, content=shown, content_rowid=id)',
    'CREATE TABLE mismatched(email REFERENCES person(email))',
  ]);
  assert.match(await purge(), /viewed, which have no ordinary.*not be checked: mismatched/s);
});

test('a skipped VACUUM is no confirmation', async (t) => {
  const mib = 1024 * 1024;
  const disk = mountSmallDisk(t, 400 * mib);
  if (disk === undefined) return skipOutsideCi(t, 'mounting a small file system needs root');
  const cluster = await Cluster.start(1, [], disk);
  t.after(() => cluster.stop());
  // A second copy would not leave a tenth of the disk free.
  await cluster.execute(0, ['CREATE TABLE t(a)']);
  for (let row = 0; row < 18; row++)
    await cluster.execute(0, [`INSERT INTO t VALUES (zeroblob(${10 * mib}))`]);
  const purge = () => stockade(['purge', '--force', '--data', cluster.directory]);
  const { code, stdout, stderr } = await purge();
  assert.notEqual(code, 0);
  assert.match(stdout + stderr, /NOT purged: it has skipped the VACUUM/);
  await cluster.execute(0, ['DROP TABLE t']);
  assert.match((await purge()).stdout, /n1: purged/);
});

test('results are erased, and keys and the chunks of a load stay only until they expire', async (t) => {
  const [leader, follower] = await openNodePair(t);
  await makeLeader(leader, follower);
  const { writes, config } = leader.raftNode;
  const purge = new Purge(leader.raftNode, (_action, work) => work());
  const runPurge = async (): Promise<string> => {
    const step = { index: 0, waitMs: 60_000 };
    await purge.ask('n1', { ...step, kind: 'seal' });
    const { index, remaining } = await purge.ask('n1', { ...step, kind: 'rewrite' });
    await purge.ask('n1', { ...step, index, kind: 'erase' });
    return remaining.join();
  };
  const caller = { user: 'app', requestId: '' };
  const submit = (command: Uint8Array) =>
    writes.submit({ ...caller, command, render: 1, long: false, deadlineMs: 60_000 });
  const sendWithKey = (number: number) =>
    submit(
      encodeCommand({
        ...caller,
        texts: [`INSERT INTO t VALUES (1) RETURNING '${markerOf(number)}' AS a`],
        statements: [{ text: 0, positional: [], named: [] }],
        transaction: false,
        changesSchema: false,
        schemaIndex: writes.feed.schemaIndex,
        idempotency: { key: markerOf(5 + number), digest: Buffer.alloc(32), render: 1 },
      }),
    );
  await leader.write('CREATE TABLE t(a)');
  for (let number = 0; number < 5; number++) await sendWithKey(number);
  assert.match(await runPurge(), /retries need \(5\), until a purge after 20/);
  // The markers of the keys, and not those of the results.
  assert.deepEqual(Object.values(await search(config.node.data)), [5]);
  const outcome = { kind: 'repeated', lost: true };
  assert.partialDeepStrictEqual(await sendWithKey(0), { outcome });

  const chunk = { load: Buffer.alloc(loadIdBytes), bytes: 0, data: Buffer.from(markerOf(10)) };
  await submit(encodeLoadStep({ kind: 'chunk', ...caller, ...chunk }));
  await assert.rejects(runPurge(), { code: 'database_locked' });
  const { clusterClock } = writes.feed;
  clusterClock.continueFrom(clusterClock.nowMs() + 2 * idempotencyRetentionMs);
  assert.equal(await runPurge(), '');
  assert.deepEqual(await search(config.node.data), {});
});
