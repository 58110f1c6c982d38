// Notifications to systemd, through the real systemd-notify and a datagram socket.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { createWatchdogCheck, notifySystemd, watchdogIntervalMs } from '#cli/systemd.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { bootstrapOptions, prepareBootstrap } from '#test/harness/bootstrap.ts';
import { eventually } from '#test/harness/wait.ts';

const command = '/usr/bin/systemd-notify';
const python = '/usr/bin/python3';

/**
 * Prints each datagram on one line and closes any passed file descriptor. Its queue is full for the
 * given number of seconds at first.
 */
const listener = `
import os, socket, sys, time
at = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
at.bind(sys.argv[1])
full = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
full.setblocking(False)
try:
    while sys.argv[2] != '0': full.sendto(b'full', sys.argv[1])
except BlockingIOError: pass
print('listening', flush=True)
time.sleep(int(sys.argv[2]))
while True:
    text, descriptors, _, _ = socket.recv_fds(at, 4096, 1)
    for one in descriptors:
        os.close(one)
    print(text.decode().replace('\\n', ' '), flush=True)
`;

/** A notification socket and the messages received so far. */
const listen = async (
  t: TestContext,
  busySeconds = 0,
): Promise<{ readonly path: string; readonly received: () => string }> => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-notify-'));
  const path = join(directory, 'notify');
  const child = spawn(python, ['-c', listener, path, String(busySeconds)], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  let received = '';
  child.stdout.on('data', (chunk: Buffer) => {
    received += chunk.toString();
  });
  t.after(() => {
    child.kill();
    rmSync(directory, { recursive: true });
  });
  await eventually('the socket exists', () => Promise.resolve(received.includes('listening')));
  return { path, received: () => received };
};

const needsTools = requires(command, python);

test('an unset NOTIFY_SOCKET sends nothing, and a missing socket is not fatal', async () => {
  const failures: string[] = [];
  const onFailed = (reason: string): void => void failures.push(reason);
  await notifySystemd('READY=1', {}, onFailed);
  await notifySystemd('READY=1', { NOTIFY_SOCKET: '' }, onFailed);
  assert.deepEqual(failures, []);
  await notifySystemd('READY=1', { NOTIFY_SOCKET: '/nowhere/notify' }, onFailed);
  assert.equal(failures.length, 1);
});

test('READY=1 is delivered even if systemd is temporarily busy', needsTools, async (t) => {
  const { path, received } = await listen(t, 6);
  const failures: string[] = [];
  await notifySystemd('READY=1', { NOTIFY_SOCKET: path }, (reason) => failures.push(reason));
  assert.deepEqual(failures, []);
  await eventually('the notification is received', () =>
    Promise.resolve(received().includes('READY=1')),
  );
});

test('the watchdog is fed at a sixth of its timeout, by the right process, while the main loop advances', () => {
  const intervalMs = (environment: Record<string, string>) => watchdogIntervalMs(environment, 42);
  assert.equal(intervalMs({ WATCHDOG_USEC: '60000000' }), 10_000);
  assert.equal(intervalMs({ WATCHDOG_USEC: '60000000', WATCHDOG_PID: '42' }), 10_000);
  assert.equal(intervalMs({ WATCHDOG_USEC: '60000000', WATCHDOG_PID: '41' }), undefined);
  assert.equal(intervalMs({}), undefined);
  for (const invalid of ['0', '-5', 'x', '1e6', '']) {
    assert.equal(intervalMs({ WATCHDOG_USEC: invalid }), undefined, invalid);
  }
  let [tickCount, feedCount] = [7, 0];
  const feed = (): void => {
    feedCount += 1;
  };
  const poll = createWatchdogCheck({ tickCount: () => tickCount, feed });
  poll();
  assert.equal(feedCount, 0, 'the loop has not advanced yet');
  tickCount = 8;
  poll();
  assert.equal(feedCount, 1);
  for (let times = 0; times < 3; times++) poll();
  assert.equal(feedCount, 1, 'the loop is stuck');
  tickCount = 900;
  poll();
  assert.equal(feedCount, 2);
});

test(
  'a node sends READY=1, then WATCHDOG=1 while it runs, and STOPPING=1 at shutdown',
  needsTools,
  async (t) => {
    const { path, received } = await listen(t);
    const nodes = await prepareBootstrap(1);
    t.after(() => nodes.remove());
    const environment = { NOTIFY_SOCKET: path, WATCHDOG_USEC: '1800000' };
    const run = nodes.node(0).startWith({ environment }, ...bootstrapOptions(nodes));
    await run.waitForOutput(/"memoryBytes":\d{9,},"msg":"serving"/);
    await eventually('READY=1 is received', () => Promise.resolve(received().includes('READY=1')));
    await eventually('the watchdog is fed repeatedly', () =>
      Promise.resolve(received().split('WATCHDOG=1').length > 3),
    );
    assert.ok(received().indexOf('READY=1') < received().indexOf('WATCHDOG=1'), received());
    assert.doesNotMatch(received(), /STOPPING/);
    assert.equal(await run.stop(), 0);
    await eventually('STOPPING=1 is received', () =>
      Promise.resolve(received().includes('STOPPING=1')),
    );
    // A watchdog notification may time out, since another follows.
    assert.doesNotMatch(run.stdout, /"notification":"(?!WATCHDOG)[^\n]*failed to notify systemd/);
  },
);

const analyze = '/usr/bin/systemd-analyze';

test('the unit file is valid and has an exposure score of at most 1.5', requires(analyze), () => {
  const unit = join(import.meta.dirname, '..', '..', 'config', 'stockade.service');
  const { stdout, stderr } = spawnSync(analyze, ['verify', '--man=no', unit], { encoding: 'utf8' });
  // The program itself is not installed here.
  const output = `${stdout}${stderr}`
    .split('\n')
    .filter((line) => line.includes('stockade.service'));
  const faults = output.filter((line) => !/is not executable|Command .* is not/.test(line));
  assert.deepEqual(faults, []);
  const analysis = spawnSync(analyze, ['security', '--offline=true', unit], { encoding: 'utf8' });
  const exposure = Number(
    /exposure level for stockade\.service: ([\d.]+)/.exec(analysis.stdout)?.[1],
  );
  assert.ok(exposure <= 1.5, analysis.stdout.slice(-300));
});
