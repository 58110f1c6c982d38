// Name servers that fail, in a network of the test's own.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

const environment = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };
const requirement = requiresThat(
  spawnSync('unshare', ['-nm', 'sh', '-c', 'ip link && which dnsmasq'], { env: environment })
    .status === 0,
  'it needs root, ip and dnsmasq',
);

test('nodes that know each other by name', requirement, async (t) => {
  const cwd = temporaryDirectory(t);
  writeFileSync(join(cwd, 'resolv.conf'), 'nameserver 127.0.0.2\nnameserver 127.0.0.3\n');
  await using running = new AsyncDisposableStack();
  const start = (wrapper: readonly string[], line: string): RunningCommand =>
    running.adopt(
      new RunningCommand(line.split(' '), { cwd, environment, wrapper }),
      async (command) => void (await command.stop('SIGINT')),
    );
  const script = 'ip link set lo up; mount --bind resolv.conf /etc/resolv.conf; exec "$@"';
  const first = start(
    ['unshare', '-nm', 'sh', '-ec', script, 'sh'],
    'init --name n1 --advertise n1.test --no-backups --admit n2',
  );
  const [token] = await first.waitForOutput(/STK1-n2-\S+(?=\n)/);
  const inNetwork = ['-t', String(first.pid), '-n', '-m', `--wd=${cwd}`];
  const beside = (line: string) => start(['nsenter', ...inNetwork], line);

  const startNameServer = async (address: string) => {
    const options = '-d -C /dev/null --no-resolv --bind-interfaces --local=/test/';
    const args = [...options.split(' '), '-a', address, '--address=/test/127.0.0.1'];
    const server = spawn('nsenter', [...inNetwork, 'dnsmasq', ...args], { env: environment });
    running.defer(() => killAndWait(server, 'SIGKILL'));
    let output = '';
    server.stderr.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    await eventually('the name server has started', async () => output.includes('started'));
    return server;
  };
  const [primary, secondary] = [
    await startNameServer('127.0.0.2'),
    await startNameServer('127.0.0.3'),
  ];

  primary.kill('SIGSTOP');
  const second = beside(
    `join ${token} --advertise n2.test --data n2 --http-port 4011 --peer-port 4012`,
  );
  await t.test('form a cluster while the first name server is silent', async () => {
    await eventually('n2 is a voter', async () => {
      assert.equal(second.code, undefined, second.stderr);
      const nodes = beside('nodes');
      await nodes.waitForExit();
      return /^n2 +voter/m.test(nodes.stdout);
    });
  });

  const readLogs = (): string[] =>
    ['stockade', 'n2'].map((name) => readFileSync(join(cwd, name, 'node.log'), 'utf8'));
  const countInLogs = (text: string): number[] => readLogs().map((log) => log.split(text).length);
  /** Sets the link, and waits until both nodes have logged `text` again. */
  const setLink = async (state: 'up' | 'down', text: string): Promise<void> => {
    const before = countInLogs(text);
    execFileSync('nsenter', [...inNetwork, 'ip', 'link', 'set', 'lo', state], { env: environment });
    await eventually(`both nodes log "${text}"`, async () => {
      for (const node of [first, second]) assert.equal(node.code, undefined, node.stderr);
      return countInLogs(text).every((count, at) => count > (before[at] ?? 0));
    }).catch((error: unknown) => assert.fail([error, ...readLogs()].join('\n')));
  };

  for (const [outage, signal] of [
    ['all name servers are silent', 'SIGSTOP'],
    ['no name server runs', 'SIGKILL'],
  ] as const) {
    await t.test(`connect again while ${outage}`, async () => {
      for (const server of [primary, secondary]) server.kill(signal);
      await setLink('down', 'peer not connected');
      await setLink('up', 'peer connected');
    });
  }
});
