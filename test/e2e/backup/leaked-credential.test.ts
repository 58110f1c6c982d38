// Runs the commands of docs/guides/undo.md#a-credential-has-leaked on three nodes, under writes.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { idOfToken } from '#security/auth/credentials.ts';
import { withNumbers } from '#test/backup/undo/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { runScript } from '#test/e2e/support/run-script.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { execute } from '#test/http/hrana/client.ts';
import { sectionOf } from '#test/support/manual.ts';

process.umask(0o077);

const guide = sectionOf('docs/guides/undo.md', 'A credential has leaked');
const commandsBySection = new Map(
  Array.from(guide.matchAll(/^### (.+?)\n.*?^```sh\n(.*?)^```/gms), ([, title, commands]) => [
    title,
    commands,
  ]),
);

const thiefAddress = '127.0.0.2';

const schema = [
  'CREATE TABLE customer(id INTEGER PRIMARY KEY, name TEXT UNIQUE)',
  `CREATE TABLE orders(id INTEGER PRIMARY KEY AUTOINCREMENT,
    customer REFERENCES customer ON DELETE CASCADE, cents, edits DEFAULT 0, views DEFAULT 0)`,
  `CREATE TRIGGER stamp AFTER UPDATE OF cents ON orders BEGIN
    UPDATE orders SET edits = edits + 1 WHERE id = new.id; END`,
  'CREATE TABLE salary(cents)',
  "INSERT INTO customer VALUES (0, 'ada'), (1, 'bob'), (2, 'cy')",
  `${withNumbers(100)} INSERT INTO orders(customer, cents) SELECT i % 2, i FROM n`,
];

const clientFrom = (cluster: Cluster, localAddress: string) => {
  const agent = new Agent({ ca: readFileSync(cluster.file.ca), localAddress });
  return (token: string, at: number, path: string, body: unknown) =>
    sendRequest(agent, cluster.portBase + 10 * at, path, {
      headers: { authorization: `Bearer ${token}` },
      body: JSON.stringify(body),
    });
};

const pipelineOf = (...texts: string[]) => ({
  requests: [...texts.map((sql) => execute(sql)), { type: 'close' }],
});

/** Writes through all nodes, also to a row that the thief changes. It never retries. */
const startApplication = (cluster: Cluster, firstToken: string) => {
  const post = clientFrom(cluster, '127.0.0.1');
  const state = { token: firstToken, rounds: 0, isRunning: true, failures: [] as string[] };
  const writes = [
    'INSERT INTO orders(customer, cents) VALUES (2, 1)',
    'UPDATE orders SET views = views + 1 WHERE id = 2',
  ];
  const run = async (): Promise<void> => {
    for (; state.isRunning; state.rounds++) {
      const [path, body] =
        state.rounds % 2 === 0
          ? ['/db/execute', writes]
          : ['/v2/pipeline', pipelineOf('BEGIN', ...writes, 'COMMIT')];
      const text = await post(state.token, state.rounds % 3, path, body).then(
        (response) => response.text,
        String,
      );
      if (/error/i.test(text)) state.failures.push(text);
      await setTimeout(50);
    }
  };
  const running = run();
  return {
    state,
    writeMore: () => {
      const goal = state.rounds + 3;
      return eventually('the application writes', async () => state.rounds >= goal);
    },
    stop: () => {
      state.isRunning = false;
      return running;
    },
  };
};

test('AUD-11 by the guide, a thief is found, locked out and undone', requires('jq'), async (t) => {
  const cwd = temporaryDirectory(t);
  const [store, path] = [join(cwd, 'backups.json'), join(cwd, 'store')];
  mkdirSync(path);
  writeFileSync(store, JSON.stringify({ type: 'directory', path }));
  const cluster = await startPatientCluster(
    3,
    `backup.auto: { store: '${store}', interval: 1h }\n`,
  );
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => cluster.remove());
  const shell = (commands: string): Promise<string> => runScript(cluster, commands, cwd);
  const unused = new Set(commandsBySection.keys());
  const follow = (section: string, values: Readonly<Record<string, string>> = {}) => {
    unused.delete(section);
    const commands = commandsBySection.get(section) ?? assert.fail(section);
    return shell(commands.replace(/\b[A-Z]+\b/g, (word) => values[word.toLowerCase()] ?? word));
  };
  const collectLogsUntil = (pattern: RegExp) =>
    eventually(`the audit logs have ${pattern}`, async () => {
      for (const { name, config } of cluster.file.nodes)
        await follow('Collect the audit logs', { dir: dirname(config), node: name });
      return pattern.test(await shell('cat audit-*.jsonl'));
    });
  const awaitArchive = async () => {
    const statusOf = async (key: string) =>
      Number(
        (await cluster.request((await cluster.waitForLeader()).at, `/status?key=${key}`)).json,
      );
    const index = await statusOf('store.db_applied_index');
    await eventually(
      'the archive has no lag',
      async () => (await statusOf('archive.archived_index')) >= index,
    );
  };

  await cluster.execute(0, schema);
  await eventually('there is a backup', () => shell('stockade backups').catch(() => undefined));
  const stolen = (
    await shell(`stockade user add app --no-password --perms query,execute,transaction \
    --read customer,orders --write customer,orders; stockade user token add app`)
  ).trim();
  await follow('Lock out a stolen certificate');
  await follow('Prepare');
  const originalRows = `SELECT id, customer, cents, edits FROM orders WHERE customer <> 2
    UNION ALL SELECT id, name, 0, 0 FROM customer`;
  const before = await cluster.query(0, originalRows);
  const application = startApplication(cluster, stolen);
  cleanup.defer(application.stop);

  const thief = clientFrom(cluster, thiefAddress);
  for (const [at, route, body] of [
    [0, '/db/execute', ['UPDATE orders SET cents = 0 WHERE id <= 100']],
    [1, '/v2/pipeline', pipelineOf('BEGIN', 'DELETE FROM customer WHERE id = 1', 'COMMIT')],
    [2, '/db/execute?queue&wait', ["INSERT INTO customer VALUES (9, 'eve')"]],
    [1, '/db/query', [`SELECT "id" FROM customer WHERE name IN ('ada', 'cy')`]],
  ] as const) {
    assert.doesNotMatch((await thief(stolen, at, route, body)).text, /error/);
    await application.writeMore();
  }
  assert.equal((await thief(stolen, 2, '/db/query', ['SELECT * FROM salary'])).status, 403);
  await cluster.execute(1, ['VACUUM']);
  await awaitArchive();
  const history = await shell('stockade history --text vacuum');
  assert.match(history, /^(?:.*Z {2}admin {2}- {2}127\.0\.0\.1 {2}VACUUM\n)+$/);

  await collectLogsUntil(/salary/);
  const found = { id: idOfToken(stolen), address: thiefAddress };
  assert.equal(
    await follow('Find the thief'),
    `${found.id} 127.0.0.1\n${found.id} ${thiefAddress}\n`,
  );
  const deeds = await follow('See what the thief did', found);
  assert.match(
    deeds,
    /"tables":"customer","sql":"SELECT \\"id\\" FROM customer WHERE name IN \(\?, \?\)"/,
  );
  assert.match(deeds, /"denied".*read the table salary/);
  const writes = deeds.matchAll(new RegExp(`app  ${found.id}  ${thiefAddress}  (\\w+)`, 'g'));
  assert.deepEqual(
    Array.from(writes, ([, verb]) => verb),
    ['UPDATE', 'DELETE', 'INSERT'],
  );

  await follow('Create a new token');
  application.state.token = readFileSync(join(cwd, 'app.token'), 'utf8').trim();
  const tokens = JSON.parse(await shell('stockade user token list app --json'));
  assert.ok(Date.parse(tokens.at(-1).expires) > Date.now() + 364 * 86_400_000);
  await application.writeMore();
  await follow('Revoke the old token', found);
  assert.equal((await thief(stolen, 0, '/db/execute', ['DELETE FROM orders'])).status, 401);
  await collectLogsUntil(new RegExp(`"unauthenticated","token":"${found.id}"`));
  await collectLogsUntil(new RegExp(`issued: ${idOfToken(application.state.token)}`));
  await collectLogsUntil(new RegExp(`"forwarded".*"token":"${found.id}"`));

  await awaitArchive();
  assert.match(await follow('Undo the writes', found), /orders +50 +50 +0\ncustomer +1 +0 +1\n/);
  // As on a voter that has joined.
  rmSync(cluster.file.admin.passwordFile);
  await follow('Apply the undo');
  await application.writeMore();
  await application.stop();
  const { rounds, failures } = application.state;
  assert.deepEqual([failures, [...unused]], [[], []]);
  for (const at of [0, 1, 2]) {
    assert.deepEqual(await cluster.queryReplica(at, originalRows), before);
    const honest = await cluster.queryReplica(
      at,
      'SELECT sum(customer = 2), sum(views) FROM orders',
    );
    assert.deepEqual(honest, [[rounds, rounds]]);
  }
  t.diagnostic(`${rounds} honest requests`);
});
