// Rules that release 1.3 does not know, in a cluster where one node runs it.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { Cluster, eventually, removeDirectory, stockade } from '#test/e2e/support/cluster.ts';
import { waitUntilReady } from '#test/e2e/support/manual-cluster.ts';
import { programOfCommit, releaseWithoutNewerRules } from '#test/e2e/support/old-release.ts';
import { killAndWait, startNode } from '#test/e2e/support/run-node.ts';

const newerRules = [['--views', 'totals'], ['--schema'], ['--audit-reads']];

test(
  'a new rule needs every member, and then keeps older nodes out',
  requiresCommit(releaseWithoutNewerRules),
  async (t) => {
    const cluster = await Cluster.withoutNodes(3);
    const [first, second, third] = cluster.file.nodes;
    assert.ok(first && second && third);
    const startOld = () =>
      startNode(t, third.config, 'ignore', programOfCommit(releaseWithoutNewerRules));
    let log = '';
    startNode(t, first.config, 'pipe').stderr?.on('data', (chunk) => {
      log += chunk;
    });
    startNode(t, second.config);
    const old = startOld();
    t.after(() => cluster.remove());
    const user = (...args: string[]) => stockade(['user', ...args, '--config', first.config]);
    const succeeds = (...args: string[]) =>
      eventually(args.join(' '), async () => (await user(...args)).code === 0);
    for (const at of [0, 1, 2]) await waitUntilReady(cluster, at);

    // Both releases compute the same digest of these rules.
    const added = await user('add', 'app', '--no-password', '--read', 'orders');
    assert.equal(added.code, 0, added.stderr);
    assert.doesNotMatch(added.stderr, /not yet in force/);
    for (const rule of newerRules) {
      const { stderr } = await user('rules', 'app', ...rule);
      assert.match(stderr, new RegExp(`must understand ${rule[0]}, but n3 has not announced it`));
    }

    await killAndWait(old, 'SIGINT');
    const copy = `${third.data}-copy`;
    execFileSync('cp', ['-a', third.data, copy]);
    const oldUsers = join(cluster.directory, 'old-auth.json');
    cpSync(cluster.file.auth, oldUsers);
    assert.match((await user('rules', 'app', '--schema')).stderr, /n3 is not connected/);
    const upgraded = startNode(t, third.config);
    await waitUntilReady(cluster, 2);
    await succeeds('rules', 'app', ...newerRules.flat());

    await killAndWait(upgraded, 'SIGINT');
    await succeeds('grant', 'app', 'query');
    const [exitCode] = await once(startOld(), 'exit');
    assert.notEqual(exitCode, 0, 'with the rule in its files, the old release does not start');

    // As a node that went back just before the rule reached it.
    removeDirectory(third.data);
    renameSync(copy, third.data);
    writeFileSync(
      third.config,
      readFileSync(third.config, 'utf8').replace('auth.json', 'old-auth.json'),
    );
    startOld();
    await eventually('n3 is refused', async () => log.includes('cannot enforce; upgrade n3'));
  },
);
