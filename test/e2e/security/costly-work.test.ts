// Work that is far larger or longer than its request, on a real node. Another user keeps reading.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import {
  endless,
  expiringIn,
  newUser,
  runningAt,
  setUsers,
  startPatientCluster,
  type TestUser,
} from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { batch, codesOf, execute, type StreamResult } from '#test/http/hrana/client.ts';

const mib = 1024 * 1024;
const bystander = newUser('bystander', { perms: ['query'] });
let cluster: Cluster;

before(async () => {
  cluster = await startPatientCluster(1);
  await cluster.execute(0, ['CREATE TABLE t(v)']);
});
after(() => cluster.remove());

const post = async ({ bearer }: TestUser, path: string, body: unknown): Promise<string> => {
  // Replacing the users closes their connections, so none is kept.
  const options = { user: undefined, headers: { authorization: bearer, connection: 'close' } };
  const text = typeof body === 'string' ? body : JSON.stringify(body);
  return (await cluster.request(0, path, { ...options, body: text })).text;
};

const pipeline = async (user: TestUser, ...requests: readonly object[]) => {
  const text = await post(user, '/v2/pipeline', { requests });
  return codesOf((JSON.parse(text) as { results: StreamResult[] }).results);
};

const assertOthersAreServed = async (): Promise<void> => {
  assert.match(await post(bystander, '/db/query', ['SELECT 11']), /\[\[11\]\]/);
  assert.equal((await cluster.request(0, '/readyz')).status, 200);
};

/** The sum of the samples whose lines match. */
const metric = async (pattern: string): Promise<number> => {
  const { text } = await cluster.request(0, '/metrics');
  const lines = text.match(new RegExp(`^stockade_${pattern}.*`, 'gm')) ?? assert.fail(pattern);
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
};

test('BIG-11 a stored text counts each time that it is used, also if it is refused', async () => {
  const eve = newUser('eve', { perms: ['query'] });
  await setUsers(cluster, [bystander.entry, eve.entry]);
  const apiBytes = () => metric('process_resident_memory_bytes.*process="api"');
  const bytesBefore = await apiBytes();
  const uses = Array.from({ length: 150 }, () => ({ sql_id: 1 }));
  const padding = `/*${' '.repeat(mib - 100)}*/`;
  for (const sql of [`SELECT ${padding} 1`, `SELECT ${padding} * FROM _stockade_meta`]) {
    for (const requests of [
      [batch(uses)],
      [batch(['PRAGMA recursive_triggers = ON', ...uses])],
      uses.map((stmt) => ({ type: 'execute', stmt })),
      uses.map((use) => ({ type: 'sequence', ...use })),
      uses.map((use) => ({ type: 'describe', ...use })),
    ]) {
      const attack = pipeline(eve, { type: 'store_sql', sql_id: 1, sql }, ...requests, {
        type: 'close',
      });
      await assertOthersAreServed();
      assert.equal((await attack).at(-2), 'BODY_TOO_LARGE');
      assert.ok((await apiBytes()) - bytesBefore < 300 * mib);
    }
  }
  assert.equal(await metric('process_restarts_total'), 0);
});

test('READ-02 several users with endless queries cannot keep a reader from another', async () => {
  const attackers = ['a', 'b', 'c', 'd', 'e'].map((name) => newUser(name, { perms: ['query'] }));
  const attacks: Promise<string>[] = [];
  await setUsers(
    cluster,
    [bystander, ...attackers].map(({ entry }) => entry),
  );
  // Two users can fill the pool between them, and five with one reader each.
  for (const group of [attackers.slice(0, 2), attackers.slice(2)]) {
    for (const user of group.flatMap((user) => [user, user, user]))
      attacks.push(post(user, '/db/query', [endless]));
    await eventually('the queries hold the readers', async () => {
      const reading = (await runningAt(cluster, 0)).filter(({ state }) => state === 'reading');
      return reading.length === attacks.length && (await metric('readers ')) >= 4;
    });
    await assertOthersAreServed();
  }
  // Idle readers of earlier users remain, so at most one more is needed for the bystander.
  assert.ok((await metric('readers ')) <= 4 + 8 + 1);
  await setUsers(
    cluster,
    attackers.map(({ entry }) => ({ ...entry, perms: [] })),
  );
  for (const response of await Promise.all(attacks)) assert.match(response, /permission_denied/);
});

test('AZ-08 when a token expires during a pipeline, no further step runs and nothing commits', async () => {
  const app = newUser('app', { perms: ['query', 'execute', 'transaction'] });
  await setUsers(cluster, [bystander.entry, app.entry]);
  const insert = execute('INSERT INTO t VALUES (1)');
  const reads = pipeline(app, execute(endless), execute('SELECT 1'), insert);
  await eventually(
    'the read runs',
    async () => (await runningAt(cluster, 0))[0]?.state === 'reading',
  );
  // The clock ends the token, not this change.
  await setUsers(cluster, [bystander.entry, expiringIn(1000, app.entry)]);
  await assertOthersAreServed();
  assert.deepEqual(await reads, ['UNAUTHORIZED', 'UNAUTHORIZED', 'UNAUTHORIZED']);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t'), [[0]]);
});

test('AZ-08 a load that is being built ends with its token', async () => {
  const loader = newUser('loader', { perms: ['load'] });
  await setUsers(cluster, [bystander.entry, loader.entry]);
  const load = post(loader, '/db/load?replace', `BEGIN; CREATE TABLE u AS ${endless}; COMMIT;`);
  await eventually('the load runs', async () => {
    const other = await cluster.request(0, '/db/load?timeout=0', { body: 'SELECT 1;' });
    return other.status === 429;
  });
  await setUsers(cluster, [bystander.entry, expiringIn(1000, loader.entry)]);
  await assertOthersAreServed();
  assert.match(await load, /"code":"unauthenticated".*"applied":"no"/);
});

test('killing a pipeline ends all of it', async () => {
  const app = newUser('app', { perms: ['query', 'execute'] });
  await setUsers(cluster, [app.entry]);
  const codes = pipeline(app, execute(endless), execute('INSERT INTO t VALUES (1)'));
  const { id } = await eventually('the read runs', async () => (await runningAt(cluster, 0))[0]);
  await cluster.request(0, `/queries/${id}`, { method: 'DELETE' });
  assert.deepEqual(await codes, ['SQLITE_INTERRUPT', 'SQLITE_INTERRUPT']);
});
