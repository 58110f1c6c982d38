// No error denies a commit, or comes while the call could still succeed. Also the kept pragma.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { createClient, retrying } from '../../../clients/javascript/src/index.ts';
import { Relay } from './relay.ts';
import { functions, openSockets, optionsOf, skipAhead } from './support.ts';

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start(1);
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT)']);
});

after(() => cluster.remove());

const insert = (name: string): string => `INSERT INTO t (name) VALUES ('${name}')`;

const countOf = async (name: string): Promise<unknown> =>
  (await cluster.query(0, `SELECT count(*) FROM t WHERE name = '${name}'`))[0]?.[0];

test('a committed write returns its rows, even with an integer that is too large', async () => {
  const db = createClient(optionsOf(cluster));
  const id = 2n ** 53n + 1n;
  const remove = 'DELETE FROM job RETURNING *';
  await db.execute('CREATE TABLE job (id, tries)');
  for (const call of [
    () => db.execute(remove),
    async () => (await db.batch([remove]))[0],
    async () => (await db.migrate([remove]))[0],
    async () => (await db.batch(['SELECT * FROM job', 'DELETE FROM job']))[0],
  ]) {
    await db.execute('INSERT INTO job VALUES (?, 3)', [id]);
    const tooLarge = { name: 'RangeError', code: 'INTEGER_TOO_LARGE' };
    await assert.rejects(db.execute('SELECT * FROM job'), tooLarge);
    await assert.rejects(db.batch(['SELECT * FROM job'], 'write'), tooLarge);
    const tx = await db.transaction();
    await assert.rejects(tx.execute(remove), tooLarge);
    await tx.rollback();
    assert.deepEqual((await call())?.rows, [{ id, tries: 3 }]);
  }
});

test('a call after a commit does not ask for the transaction to be run again', async () => {
  const db = createClient(optionsOf(cluster));
  const tx = await db.transaction();
  await tx.execute(insert('once'));
  const calls = [
    () => tx.execute(insert('once')),
    () => tx.batch([insert('once')]),
    () => tx.executeMultiple(insert('once')),
    () => tx.commit(),
  ];
  const rejectAll = () =>
    calls.map((call) => assert.rejects(call, { code: 'TRANSACTION_COMMITTED' }));
  await Promise.all([tx.commit(), ...rejectAll()]);
  await tx.rollback();
  await Promise.all(rejectAll());
  let runs = 0;
  const late = retrying(() => tx.commit().finally(() => runs++));
  await assert.rejects(late, { code: 'TRANSACTION_COMMITTED' });
  assert.deepEqual([runs, await countOf('once')], [1, 1]);
});

test('a call after a commit whose outcome is unknown says the same', async (t) => {
  using relay = await Relay.start(cluster);
  const tx = await createClient({ ...optionsOf(cluster), urls: relay.url }).transaction();
  await tx.execute(insert('unknown'));
  const commit = assert.rejects(tx.commit(), { code: 'OUTCOME_UNKNOWN' });
  await relay.holdNext(/COMMIT/);
  skipAhead(t, 120_000);
  await commit;
  await assert.rejects(tx.commit(), { code: 'OUTCOME_UNKNOWN' });
  assert.equal(await countOf('unknown'), 1);
});

test('a busy socket has a successor before a proxy would close it', async (t) => {
  using relay = await Relay.withSocket(cluster);
  const db = createClient({ ...optionsOf(cluster), urls: relay.url });
  await openSockets(db, relay.countSocketCalls);
  const old = [...relay.sockets];
  const countOldCalls = () => old.reduce((sum, { calls }) => sum + calls.length, 0);
  const work = async () => {
    await db.execute('SELECT 1');
    const tx = await db.transaction();
    await tx.execute(insert('aging'));
    return tx;
  };
  for (let seconds = 0; seconds < 20; seconds += 1) {
    await (await work()).commit();
    skipAhead(t, 1000);
  }
  const callsBefore = countOldCalls();
  const tx = await work();
  for (const { raw } of old) raw.destroy();
  await tx.commit();
  assert.deepEqual([countOldCalls(), await countOf('aging')], [callsBefore, 21]);
  await openSockets(db, relay.countSocketCalls);
});

for (const hasSecondUrl of [true, false]) {
  const where = hasSecondUrl ? 'the node that has taken over' : 'its load balancer again';
  test(`a repeat that has stalled for long asks ${where}`, async (t) => {
    const down = { directory: cluster.directory, portBase: await freePortBase(1) };
    using first = await Relay.start(cluster);
    using second = await Relay.start(down);
    const urls = hasSecondUrl ? [first.url, second.url] : first.url;
    const db = createClient({ ...optionsOf(cluster), urls });
    await db.execute('SELECT 1');
    const write = db.execute(insert(where));
    (await first.holdNext(/INSERT/)).drop();
    const stalled = await first.holdNext(/INSERT/);
    skipAhead(t, 37_000);
    if (hasSecondUrl) {
      first.switchTo(down);
      second.switchTo(cluster);
    } else stalled.drop();
    assert.equal((await write).rowsAffected, 1);
    assert.equal(await countOf(where), 1);
  });
}

for (const [name, connect] of Object.entries(functions)) {
  test(`${name} can keep foreign keys off for later calls, until they are turned on`, async () => {
    using relay = await Relay.withSocket(cluster);
    const options = { ...optionsOf(cluster), urls: relay.url };
    const [plain, db] = [connect(options), connect({ ...options, keepForeignKeysPragma: true })];
    await db.executeMultiple(`DROP TABLE IF EXISTS child; DROP TABLE IF EXISTS parent;
      CREATE TABLE parent (id INTEGER PRIMARY KEY); INSERT INTO parent VALUES (1);
      CREATE TABLE child (id REFERENCES parent ON DELETE CASCADE); INSERT INTO child VALUES (1)`);
    const firstOf = async (sql: string, client = db) => (await client.execute(sql)).rows[0]?.[0];
    await assert.rejects(plain.execute('PRAGMA foreign_keys=OFF'), { code: 'SQLITE_AUTH' });

    await db.execute('PRAGMA foreign_keys=OFF;');
    await db.execute('CREATE TABLE new_parent (id INTEGER PRIMARY KEY, added)');
    await db.execute('INSERT INTO new_parent SELECT id, 0 FROM parent');
    void relay.holdNext(/DROP/).then((held) => held.cut());
    await db.execute('DROP TABLE parent');
    await db.execute('ALTER TABLE new_parent RENAME TO parent');
    const refill = ['DELETE FROM parent', 'INSERT INTO parent VALUES (1, 0)'];
    await openSockets(db, relay.countSocketCalls);
    await db.batch(refill);
    await db.executeMultiple(refill.join(';'));
    const tx = await db.transaction();
    for (const sql of refill) await tx.execute(sql);
    await tx.commit();
    assert.equal(await firstOf('SELECT count(*) FROM child'), 1);
    assert.deepEqual(
      [await firstOf('PRAGMA foreign_keys'), await firstOf('PRAGMA foreign_keys', plain)],
      [0, 1],
    );

    await db.executeMultiple('-- done\npragma foreign_keys = on');
    await db.batch(refill);
    assert.equal(await firstOf('SELECT count(*) FROM child'), 0);
  });
}
