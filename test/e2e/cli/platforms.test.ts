// The launchers and a node, with another Node.js and on systems other than a Linux server.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { upLayout } from '#cli/up/layout.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { pretendPlatform, pretendVersion } from '#test/tools/pretend.ts';

const root = join(import.meta.dirname, '..', '..', '..');
const launcher = join(root, 'tools', 'stockade.mjs');
const asText = { encoding: 'utf8', timeout: timeoutMs } as const;

const ownMounts = ['--map-root-user', '--mount'];
const needsNamespaces = requiresThat(
  spawnSync('unshare', [...ownMounts, 'true']).status === 0,
  'user namespaces are not available',
);

/** Runs a command that ends up as `stockade`, and returns the Node.js and the PATH of that. */
const launch = (t: TestContext, path: string, command: string, args: readonly string[]) => {
  const spy = join(temporaryDirectory(t), 'spy.cjs');
  writeFileSync(
    spy,
    `if (process.argv[1].includes('/cli/main.')) {
      console.log(JSON.stringify({ node: process.execPath, path: process.env.PATH }));
      process.exit();
    }`,
  );
  const env = { PATH: path, NODE_OPTIONS: `--require ${spy}` };
  return JSON.parse(execFileSync(command, args, { ...asText, cwd: root, env })) as unknown;
};

test("stockade gets the pinned Node.js instead of another of 26, and its caller's PATH", (t) => {
  const directory = temporaryDirectory(t);
  copyFileSync(process.execPath, join(directory, 'node'));
  const path = `${directory}:${process.env['PATH']}`;
  const node = realpathSync(join(root, 'node_modules', `node-linux-${process.arch}`, 'bin/node'));
  assert.deepEqual(launch(t, path, launcher, []), { node, path });
  assert.deepEqual(launch(t, path, 'node', [launcher]), { node, path });
  assert.deepEqual(launch(t, path, 'npm', ['start', '--silent']), { node, path });
});

test('run refuses an older Node.js, and serves with a warning on a newer one', async (t) => {
  const cluster = await Cluster.withoutNodes(1);
  t.after(() => cluster.remove());
  const run = [stockadeProgram, 'run', '--config', join(cluster.directory, 'n1', 'node.yaml')];
  const older = spawnSync(process.execPath, [pretendVersion('26.0.0'), ...run], asText);
  assert.equal(older.status, 78);
  assert.match(older.stderr, /Node\.js 26\.0\.0 is older than the pinned/);

  const newer = spawn(process.execPath, [pretendVersion('28.0.0'), ...run]);
  t.after(() => newer.kill('SIGKILL'));
  let log = '';
  newer.stderr.on('data', (chunk) => {
    log += chunk;
  });
  await eventually('the node serves', () => Promise.resolve(log.includes('serving')));
  newer.kill();
  await once(newer, 'exit');
  assert.match(log, /Node\.js 28\.0\.0 is newer than the pinned/);
});

test('on an earlier major version of Node.js, the launcher names the one that it needs', () => {
  const args = [pretendVersion('24.24.0'), launcher];
  const { status, stderr } = spawnSync(process.execPath, args, asText);
  assert.equal(stderr, 'stockade: this is Node.js 24.24.0, but 26 or newer is needed.\n');
  assert.equal(status, 1);
});

test('on Windows, the launchers stop with one sentence', () => {
  for (const file of ['stockade.mjs', 'run.mjs', 'launcher/platform.mjs']) {
    const args = [pretendPlatform('win32'), join(root, 'tools', file)];
    const { status, stderr } = spawnSync(process.execPath, args, asText);
    assert.equal(stderr, 'stockade: Windows is not supported: use WSL 2 or a Linux container.\n');
    assert.equal(status, 1);
  }
});

test('on Alpine, the launcher stops with one sentence', needsNamespaces, () => {
  const script = 'mount -t tmpfs none /etc && touch /etc/alpine-release && exec "$@"';
  const args = [...ownMounts, 'sh', '-c', script, 'sh', process.execPath, launcher];
  const { status, stderr } = spawnSync('unshare', args, asText);
  assert.match(stderr, /^stockade: Alpine .* use Debian.*\n$/);
  assert.equal(status, 1);
});

test(
  "SIGTERM ends a waiting command that is a container's first process",
  needsNamespaces,
  async (t) => {
    // A server that never answers, and shows that the command has started.
    const server = createServer((socket) => socket.resume());
    t.after(() => server.close());
    const cluster = await Cluster.withoutNodes(1);
    t.after(() => cluster.remove());
    server.listen(cluster.portBase, '127.0.0.1');
    const shell = ['shell', '--server', cluster.directory, 'SELECT 1'];
    const command = [process.execPath, stockadeProgram, ...shell];
    const unshare = spawn('unshare', [...ownMounts, '--pid', '--kill-child', ...command], {
      timeout: timeoutMs,
      killSignal: 'SIGKILL',
    });
    const exited = once(unshare, 'exit');
    await Promise.race([once(server, 'connection'), exited]);
    const child = readFileSync(`/proc/${unshare.pid}/task/${unshare.pid}/children`, 'utf8');
    process.kill(Number.parseInt(child, 10), 'SIGTERM');
    assert.deepEqual(await exited, [143, null]);
  },
);

/**
 * No procfs, sysfs or prlimit, and no core dumps. `ulimit -v` fails to raise the lower limit. One
 * file stays for Node.js itself, which on macOS gets the size of its process from the kernel.
 */
const likeMacOs = `set -e
stat=$(cat /proc/self/stat)
mount -t tmpfs none /proc
mkdir /proc/self
echo "$stat" >/proc/self/stat
mount -t tmpfs none /sys
mount --bind /dev/null /usr/bin/prlimit
ulimit -c 0
ulimit -v 15999999
exec "$@"`;

test(
  'without what macOS lacks, up serves from a long path, and says that it is not confined',
  needsNamespaces,
  async (t) => {
    const parent = join(temporaryDirectory(t), 'long'.repeat(30));
    mkdirSync(parent, { mode: 0o700 });
    const directory = join(parent, 'cluster');
    const options = ['--nodes=1', `--port-base=${await freePortBase(1)}`, `--data=${directory}`];
    const command = [process.execPath, stockadeProgram, 'up', ...options];
    const up = spawn('unshare', [...ownMounts, 'sh', '-c', likeMacOs, 'sh', ...command]);
    const exited = once(up, 'exit');
    let output = '';
    for (const stream of [up.stdout, up.stderr]) {
      stream.on('data', (chunk) => {
        output += chunk;
      });
    }
    const succeed = async (...args: readonly string[]): Promise<string> => {
      const { code, stdout, stderr } = await stockade(args);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    const socket = join(directory, 'n1', 'data', 'admin.sock');
    try {
      await eventually('up is ready', () => {
        assert.equal(up.exitCode, null, output);
        return Promise.resolve(output.includes('Ctrl-C stops everything'));
      });
      assert.match(output, /nodes are not confined/);
      const statements = [
        'CREATE VIRTUAL TABLE v USING vec0(e float[2]);',
        "INSERT INTO v (e) VALUES ('[1, 0]'), ('[0, 1]');",
        "SELECT rowid FROM v WHERE e MATCH '[0, 1]' AND k = 1;",
      ];
      const server = ['--server', directory];
      assert.equal(
        await succeed('shell', ...server, '--mode=csv', ...statements),
        'rowid\r\n2\r\n',
      );
      await succeed('backup', ...server, join(parent, 'backup.sqlite'));
      assert.ok(existsSync(socket));
      assert.match(await succeed('status', '--data', join(directory, 'n1')), /leader/);
    } finally {
      up.kill('SIGINT');
      await exited;
    }
    assert.equal(up.exitCode, 0);
    assert.equal(existsSync(socket), false);
    const log = readFileSync(upLayout(directory, 1, 0).nodes[0]?.log ?? '', 'utf8');
    assert.doesNotMatch(log, /ulimit|core dumps/);
  },
);
