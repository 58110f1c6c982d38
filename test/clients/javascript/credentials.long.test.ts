// Tokens, certificates and CAs that change while an application runs.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { certsProgram } from '#test/support/programs.ts';
import { type Client, retrying } from '../../../clients/javascript/src/index.ts';
import { Relay } from './relay.ts';
import { countSocketCallsAt, functions, openSockets, optionsOf, variants } from './support.ts';

const connect = functions.createClient;

let cluster: Cluster;
let otherToken: string | undefined;

const command = async (line: string, code = 0): Promise<string> => {
  const result = await stockade([...line.split(' '), '--data', cluster.directory]);
  assert.equal(result.code, code, result.stderr);
  return result.stdout.trim();
};

before(async () => {
  cluster = await Cluster.start(1);
  await cluster.execute(0, ['CREATE TABLE t (name TEXT)']);
  await command('user add app --no-password --perms query,execute,transaction');
});

after(() => cluster.remove());

const insert = (name: string): string => `INSERT INTO t VALUES ('${name}')`;

const countOf = async (name: string): Promise<unknown> =>
  (await cluster.query(0, `SELECT count(*) FROM t WHERE name = '${name}'`))[0]?.[0];

for (const { name, connect, hasSocket } of variants)
  test(`${name}: a token function that alternates between users doubles nothing`, async () => {
    await cluster.execute(0, ['DELETE FROM t']);
    using relay = await Relay.withSocket(cluster, hasSocket);
    const options = optionsOf(cluster);
    otherToken ??= await command('user token add app');
    const tokens = [options.token, otherToken];
    let turn = 0;
    const db = connect({
      ...options,
      urls: relay.url,
      token: async () => tokens[turn++ % 2] ?? '',
    });
    const withLoss = (call: () => Promise<unknown>) =>
      Promise.all([relay.holdNext().then((held) => held.cut()), call()]);
    for (let round = 0; round < 2; round++) {
      if (hasSocket) await openSockets(db, relay.countSocketCalls);
      await withLoss(() => db.execute(insert('statement')));
      const tx = await db.transaction();
      await withLoss(() => tx.execute(insert('transaction')));
      await db.execute('SELECT 1');
      await tx.execute(insert('transaction'));
      await withLoss(() => tx.commit());
    }
    assert.deepEqual([await countOf('statement'), await countOf('transaction')], [2, 4]);
    assert.equal(
      new Set(relay.requests.flatMap(({ headers }) => headers.authorization ?? [])).size,
      2,
    );
  });

/** Writes statements and transactions until `stop`. Each round adds three rows. */
const startLoad = (db: Client) => {
  const load = { rounds: 0, transactions: 0, failures: [] as string[], isStopped: false };
  const transaction = async (): Promise<void> => {
    load.transactions += 1;
    const tx = await db.transaction();
    await tx.execute(insert('load'));
    await setTimeout(20);
    await tx.execute(insert('load'));
    await tx.commit();
  };
  const ended = (async () => {
    for (; !load.isStopped; load.rounds++) {
      const round = db.execute(insert('load')).then(() => retrying(transaction));
      await round.catch((error) => load.failures.push(String(error)));
      await setTimeout(50);
    }
  })();
  return Object.assign(load, { ended });
};

test('no call fails through a new token, a renewed certificate and a new CA', async (t) => {
  const { urls, ca } = optionsOf(cluster);
  const path = (name: string): string => join(cluster.directory, name);
  const certs = (...args: readonly string[]) =>
    promisify(execFile)(process.execPath, [certsProgram, ...args, '--authority', 'authority'], {
      cwd: cluster.directory,
    });
  await certs('client', 'app');
  const [cert, key] = [path('certs/app/user.app.crt'), path('certs/app/user.app.key')];
  const oldToken = await command('user token add app');
  writeFileSync(path('app.token'), oldToken);
  const loads = [
    { urls, ca, token: () => readFile(path('app.token'), 'utf8') },
    { urls, ca, cert, key },
  ].flatMap((options) => Object.values(functions).map((open) => startLoad(open(options))));
  const stop = (): Promise<unknown> =>
    Promise.all(loads.map((load) => Object.assign(load, { isStopped: true }).ended));
  t.after(stop);
  const progress = (): Promise<unknown> => {
    const goals = loads.map(({ rounds }) => rounds + 2);
    return eventually('calls end', async () =>
      loads.every(({ rounds }, at) => rounds >= (goals[at] ?? 0)),
    );
  };

  await progress();
  const newToken = await command('user token add app');
  writeFileSync(path('new.token'), newToken);
  renameSync(path('new.token'), path('app.token'));
  await progress();
  await command(`user token revoke ${oldToken.split('_')[1]}`);
  await progress();

  // The client must not take up a certificate that is half written.
  const whole = readFileSync(cert);
  writeFileSync(cert, whole.subarray(0, 200));
  await progress();
  writeFileSync(cert, whole);
  await certs('renew', 'certs/app');
  await progress();

  const oldCa = readFileSync(ca, 'utf8');
  await command('rotate-ca', 5);
  // It stops again, until the user has a certificate from the new CA.
  await command('rotate-ca --clients-ready', 5);
  await certs('renew', 'certs/app');
  await command('rotate-ca --clients-ready');
  await progress();
  await stop();

  t.diagnostic(JSON.stringify(loads));
  assert.deepEqual(
    loads.flatMap(({ failures }) => failures),
    [],
  );
  const db = connect({ urls, ca, cert, key });
  const callsBefore = await countSocketCallsAt(cluster, 0);
  await eventually('the certificate logs a socket in', async () => {
    await db.execute('SELECT 1');
    return (await countSocketCallsAt(cluster, 0)) > callsBefore;
  });
  const { rows } = await db.execute("SELECT count(*) AS n FROM t WHERE name = 'load'");
  assert.deepEqual(rows, [{ n: loads.reduce((sum, { rounds }) => sum + 3 * rounds, 0) }]);
  for (const [stale, code] of [
    [{ ca: oldCa, token: newToken }, 'TLS_FAILED'],
    [{ ca, token: oldToken }, 'UNAUTHORIZED'],
  ] as const)
    await assert.rejects(connect({ urls, ...stale }).execute('SELECT 1'), { code });
});
