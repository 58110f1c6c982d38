// What a service meets at boot: an address that comes late, and paths that its unit made read-only.
// The node has a network and mounts of its own.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { prepareNode } from './prepared-node.ts';

const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };
const hasNamespaces = spawnSync('unshare', ['-nm', 'ip', 'link'], { env }).status === 0;

test('a node at boot', requiresThat(hasNamespaces, 'it needs root and ip'), async (t) => {
  const node = await prepareNode();
  const certs = join(dirname(node.config), 'certs');
  const script = 'ip link set lo up && mount --bind -o ro "$0" "$0" && exec "$@"';
  const run = [stockadeProgram, 'run', '--config', node.config, '--http.listen=192.0.2.1:4001'];
  const args = ['-nm', 'sh', '-c', script, certs, process.execPath, ...run];
  const child = spawn('unshare', args, { env });
  t.after(() => killAndWait(child, 'SIGINT'));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
  }
  const waitForLog = (pattern: RegExp) =>
    eventually(`the node logs ${pattern}`, async () => {
      assert.equal(child.exitCode, null, output);
      return pattern.test(output);
    });
  const runBesideNode = (...command: readonly string[]) =>
    execFileSync('nsenter', ['-t', String(child.pid), '-n', '-m', ...command], { env });

  await t.test('waits for its listen address, and serves once that exists', async () => {
    await waitForLog(/for the network: http\.listen is 192\.0\.2\.1/);
    runBesideNode('ip', 'address', 'add', '192.0.2.1/32', 'dev', 'lo');
    await waitForLog(/"msg":"serving"/);
  });

  await t.test('reports read-only certificates long before their renewal is due', async () => {
    await waitForLog(/"renewal_failed".*n1 cannot write to \S+certs.*ReadWritePaths/);
    const renewal = await stockade(['renew', '--data', dirname(node.config)]);
    assert.notEqual(renewal.code, 0);
    assert.match(renewal.stdout + renewal.stderr, /cannot write to \S+certs.*ReadWritePaths/s);
  });
});
