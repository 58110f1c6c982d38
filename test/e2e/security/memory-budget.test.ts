// A real node with a budget of 512 MiB, under statements that would take gigabytes.
import assert from 'node:assert/strict';
import { after, before, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { inflatingQuery } from '#test/db/inflating-query.ts';
import { newUser, setUsers, type TestUser } from '#test/e2e/support/token-users.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { memoryMiBOf } from '../../../tools/bench/process-tree.ts';

const budgetMib = 512;
const attackers = ['a', 'b', 'c'].map((name) => newUser(name, { perms: ['query', 'execute'] }));
const bystander = newUser('bystander', { perms: ['query'] });
let cluster: Cluster;

const series = (count: number): string =>
  `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ${count})`;

before(async () => {
  // With these limits, only the budget can stop a statement.
  const settings = `compat: { plaintextPasswords: true }
db:
  readMemoryBytes: ${2 ** 32}
  writeMemoryBytes: ${2 ** 32}
  readTempBytes: ${2 ** 26}
  statementDeadlineMs: 600000
  writeTimeoutMs: 600000
`;
  cluster = await Cluster.startWith(settings, [`--memory-bytes=${budgetMib * 2 ** 20}`], 1);
  await cluster.execute(0, [
    'CREATE TABLE t(a)',
    'CREATE TABLE letter(body)',
    `INSERT INTO letter ${series(1000)} SELECT hex(randomblob(1000)) FROM c`,
  ]);
  await setUsers(
    cluster,
    [bystander, ...attackers].map(({ entry }) => entry),
  );
});
after(() => cluster.remove());

const post = async ({ bearer }: TestUser, path: string, sql: string): Promise<string> => {
  const options = { user: undefined, headers: { authorization: bearer }, timeoutMs: 120_000 };
  return (await cluster.request(0, path, { ...options, body: JSON.stringify([sql]) })).text;
};

/** Sends the statements at once. Meanwhile another user reads, and the node stays in its budget. */
const attack = async (t: TestContext, sql: string): Promise<readonly string[]> => {
  const pids = cluster.file.nodes.map(({ pid }) => pid);
  let isDone = false;
  let peakMib = 0;
  const responses = Promise.all(attackers.map((user) => post(user, '/db/query', sql))).finally(
    () => {
      isDone = true;
    },
  );
  const reading = (async () => {
    for (; !isDone; await delay(50))
      assert.match(await post(bystander, '/db/query', 'SELECT 11'), /\[\[11\]\]/);
  })();
  for (; !isDone; await delay(20)) peakMib = Math.max(peakMib, memoryMiBOf(pids));
  await reading;
  t.diagnostic(`peak PSS: ${Math.round(peakMib)} MiB`);
  assert.ok(peakMib <= budgetMib * 1.1, `${peakMib} MiB`);
  return responses;
};

const hungry = 'SELECT json_group_array(a.body) FROM letter a, letter b';
const overBudget = /node\.memoryBytes.*"code":"statement_too_expensive"/;

test('MEM-01 concurrent reads cannot exceed the memory budget', async (t) => {
  for (const response of await attack(t, hungry)) assert.match(response, overBudget);
});

test('MEM-01 a write cannot exceed the memory budget', async () => {
  const [user = assert.fail()] = attackers;
  assert.match(await post(user, '/db/execute', `INSERT INTO letter ${hungry}`), overBudget);
  await cluster.execute(0, ["INSERT INTO letter VALUES ('')"]);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM letter'), [[1001]]);
});

test('MEM-02 temporary files that are each within their limit are charged to their user', async () => {
  const names = Array.from({ length: 7 }, (_, at) => `t${at}`);
  const tables = names.map((name) => `${name} AS MATERIALIZED (SELECT zeroblob(1e5) AS b FROM c)`);
  const lengths = names.map((name) => `max(length(${name}.b))`);
  const sql = `${series(640)}, ${tables.join()} SELECT ${lengths.join()} FROM ${names.join()}`;
  assert.match(await post(bystander, '/db/query', sql), /temporary files of its user exceed/);
});

test('MEM-03 a reader frees the programs of earlier reads', async (t) => {
  const pids = cluster.file.nodes.map(({ pid }) => pid);
  await post(bystander, '/db/query', 'SELECT 1');
  const startMib = memoryMiBOf(pids);
  let lowestMib = Infinity;
  for (let id = 0; id < 16; id++) {
    assert.doesNotMatch(await post(bystander, '/db/query', inflatingQuery(id)), /"error"/);
    await post(bystander, '/db/query', 'SELECT 1');
    if (id >= 12) lowestMib = Math.min(lowestMib, memoryMiBOf(pids));
  }
  t.diagnostic(`PSS: from ${Math.round(startMib)} to ${Math.round(lowestMib)} MiB`);
  assert.ok(lowestMib < startMib + 130);
});

test('ordinary reads are not blamed for the garbage of earlier work', async () => {
  await cluster.execute(0, [
    `CREATE TABLE picture AS SELECT randomblob(${5 * 2 ** 20}) AS content`,
    `CREATE TABLE filler AS ${series(30_000)} SELECT hex(randomblob(100)) FROM c`,
  ]);
  const read = () => post(bystander, '/db/query', 'SELECT content FROM picture');
  for (let round = 0; round < 3; round++) {
    const starts = (await Promise.all(Array.from({ length: 8 }, read))).map((text) =>
      text.slice(0, 300),
    );
    assert.match(starts.join(), /"values"/);
    assert.doesNotMatch(starts.join(), /statement_too_expensive/);
  }
});
