// Nodes that are advertised by name, in a network and with a hosts file of their own.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

const environment = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };
const requirement = requiresThat(
  spawnSync('unshare', ['-nm', 'sh', '-c', 'ip -6 link && which cc'], { env: environment })
    .status === 0,
  'it needs root, ip and cc',
);

interface Network {
  readonly hosts: string;
  /** Shell commands that prepare it. */
  readonly setUp?: string;
  /** Whether the creation of an IPv6 socket fails. */
  readonly lacksIpv6?: boolean;
  /** Loopback addresses at which n1 must respond. */
  readonly clients: readonly string[];
}

const formCluster = async (t: TestContext, network: Network): Promise<void> => {
  const cwd = temporaryDirectory(t);
  writeFileSync(join(cwd, 'hosts'), network.hosts);
  const filter = network.lacksIpv6 ? [join(cwd, 'without-ipv6')] : [];
  for (const program of filter)
    execFileSync('cc', ['-o', program, join(import.meta.dirname, 'without-ipv6.c')]);
  await using running = new AsyncDisposableStack();
  const start = (enter: readonly string[], line: string): RunningCommand =>
    running.adopt(
      new RunningCommand(line.split(' '), { cwd, environment, wrapper: [...enter, ...filter] }),
      async (command) => void (await command.stop('SIGINT')),
    );
  const script = `ip link set lo up; mount --bind hosts /etc/hosts; ${network.setUp ?? ':'}; exec "$@"`;
  const first = start(
    ['unshare', '-nm', 'sh', '-ec', script, 'sh'],
    'init --name n1 --advertise n1.test --hosts ::1 --no-backups --admit n2',
  );
  const beside = (line: string) =>
    start(['nsenter', '-t', String(first.pid), '-n', '-m', `--wd=${cwd}`], line);
  const [token] = await first.waitForOutput(/STK1-n2-\S+(?=\n)/);
  const second = beside(
    `join ${token} --advertise n2.test --data n2 --http-port 4011 --peer-port 4012`,
  );
  await eventually('n2 is a voter', async () => {
    assert.equal(second.code, undefined, second.stderr);
    const nodes = beside('nodes');
    await nodes.waitForExit();
    return /^n2 +voter/m.test(nodes.stdout);
  });

  const login = '--ca stockade/certs/client-ca.crt --user admin';
  for (const address of network.clients) {
    const url = `https://${address.includes(':') ? `[${address}]` : address}:4001`;
    const client = beside(
      `queries --server ${url} ${login} --password-file stockade/admin.password`,
    );
    assert.equal(await client.waitForExit(), 0, client.stderr);
    await eventually(`the audit log has ${address}`, async () => {
      const audit = readFileSync(join(cwd, 'stockade/data/audit/audit.log'), 'utf8');
      assert.doesNotMatch(audit, /::ffff:/);
      return audit.includes(`"address":"${address}"`);
    });
  }
  // A refusal would be the node's own self-test, under an address that it did not recognize.
  assert.doesNotMatch(readFileSync(join(cwd, 'stockade/node.log'), 'utf8'), /::ffff:|unbounded/);
};

test('nodes whose names work only over IPv6 form a cluster, and serve IPv4 too', requirement, (t) =>
  formCluster(t, {
    // There is no route to the IPv4 address of the names.
    hosts: '192.0.2.1 n1.test n2.test\n::1 n1.test n2.test\n',
    setUp: 'echo 1 > /proc/sys/net/ipv6/bindv6only',
    clients: ['::1', '127.0.0.1'],
  }),
);

test('so do nodes on a machine that has turned its IPv6 addresses off', requirement, (t) =>
  formCluster(t, {
    hosts: '127.0.0.1 n1.test n2.test\n',
    setUp: 'echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6',
    clients: ['127.0.0.1'],
  }),
);

test('so do nodes on a kernel without IPv6', requirement, (t) =>
  formCluster(t, { hosts: '127.0.0.1 n1.test n2.test\n', lacksIpv6: true, clients: ['127.0.0.1'] }),
);
