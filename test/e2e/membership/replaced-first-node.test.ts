// The first node, which renews the certificates, is lost. `stockade check` follows each step.
import assert from 'node:assert/strict';
import { appendFileSync, chmodSync, cpSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runFirst, runVoter, startAdmit } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

test('removing the renewing node raises an alarm, until an early copy of the CA takes over', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const { config } = cluster.node(1);
  const check = async (...args: readonly string[]) => {
    const run = cluster.command(['check', '--config', config, ...args]);
    return { code: await run.waitForExit(), stdout: run.stdout };
  };
  const checkShows = (...lines: readonly RegExp[]) =>
    eventually(`check shows ${lines.join(' and ')}`, async () => {
      const result = await check();
      return lines.every((line) => line.test(result.stdout)) && result;
    });
  const onSecond = (...args: readonly string[]) =>
    eventually(`${args.join(' ')} succeeds`, async () => {
      return (await stockade([...args, '--data', cluster.node(1).directory])).code === 0;
    });

  const first = await runFirst(cluster);
  const onFirst = (...args: readonly string[]) =>
    cluster.command([...args, '--data', cluster.node(0).directory]).expectExit(0);
  await onFirst('renew', 'n1', '--hosts', '127.0.0.1,db.example.com');
  const copy = join(cluster.directory, 'copy');
  cpSync(cluster.node(0).pathOf('authority'), copy, { recursive: true });
  chmodSync(copy, 0o700);
  const { tokens } = await startAdmit(cluster, 0, ['n2', 'n3']);
  const second = await runVoter(cluster, 1, tokens[0] ?? '');
  await runVoter(cluster, 2, tokens[1] ?? '', '--cluster.replicaWrites', 'true');
  await checkShows(
    /^ok +fault tolerance +survives 1 failure: 3 of 3 /m,
    /^WEAK +settings of the voters +cluster.replicaWrites is false on n1 and n2, but true on n3$/m,
    /^ok +certificate renewal +by n1$/m,
    /^ok +hosts of the voters +all HTTPS certificates name db.example.com$/m,
    /^ok +alarms /m,
  );
  await onFirst('renew', 'n3', '--hosts', 'n3.example.com');
  await checkShows(
    /^WEAK +hosts of the voters +the HTTPS certificate of n3 lacks db.example.com: .*\n.* stockade renew n3 --hosts n3.example.com,db.example.com$/m,
  );
  await onFirst('renew', 'n3', '--hosts', '127.0.0.1,db.example.com');

  await first.stop();
  await checkShows(
    /^WEAK +fault tolerance +survives 0 failures: 2 of 3 /m,
    /^not checked +alarms +n1 /m,
  );
  await onSecond('remove', 'n1');
  const { code } = await checkShows(/^WRONG +alarms +n\d: renewer_missing: .* n1 was removed/m);
  assert.equal(code, 78);

  appendFileSync(config, `ca:\n  directory: ${copy}\n`);
  assert.equal((await check('--node-only')).code, 0);
  await second.stop();
  await cluster.node(1).serve();
  await checkShows(/^ok +certificate renewal +by n2$/m, /^ok +alarms /m);
  await onSecond('renew', '--authority', copy);
});
