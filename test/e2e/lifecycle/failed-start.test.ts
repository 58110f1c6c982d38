// A node that fails during startup reports why, exits, and leaves no API server on its port.
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { RunningCommand } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { prepareNode } from './prepared-node.ts';

test('a node that cannot open its admin socket exits and frees its port', async (t) => {
  const node = await prepareNode();
  // Block the socket path with something that cannot be unlinked.
  mkdirSync(join(node.data, 'admin.sock'), { mode: 0o700 });
  writeFileSync(join(node.data, 'admin.sock', 'x'), '', { mode: 0o600 });
  const running = new RunningCommand(['run', '--config', node.config]);
  t.after(() => running.kill('SIGKILL'));
  const code = await running.waitForExit();
  assert.notEqual(code, 0);
  assert.notEqual(code, null);
  assert.match(running.stderr + running.stdout, /admin\.sock/);
  await eventually('the port is free', () => {
    const server = createServer();
    return new Promise<boolean>((resolve) => {
      server.once('error', () => resolve(false));
      server.listen(node.httpPort, '127.0.0.1', () => server.close(() => resolve(true)));
    });
  });
});

test('an API port in use is reported like a peer port in use', async (t) => {
  const node = await prepareNode();
  for (const [port, setting] of [
    [node.httpPort, 'http.listen'],
    [node.peerPort, 'peer.listen'],
  ] as const) {
    const other = createServer();
    await new Promise<void>((resolve) => {
      other.listen(port, '127.0.0.1', resolve);
    });
    const running = new RunningCommand(['run', '--config', node.config]);
    t.after(() => running.kill('SIGKILL'));
    const code = await Promise.race([
      running.waitForExit(),
      running.waitForOutput(/serving/).then(
        () => 'it serves',
        () => running.waitForExit(),
      ),
    ]);
    await new Promise((resolve) => {
      other.close(resolve);
    });
    assert.equal(code, 78, running.stderr);
    assert.match(running.stderr, new RegExp(`another program listens on 127.0.0.1:${port}`));
    assert.match(running.stderr, new RegExp(`set ${setting.replace('.', '[.]')} to a free port`));
  }
});

test('a node without a usable auth file does not start, and is not elected first', async (t) => {
  const node = await prepareNode();
  writeFileSync(node.auth, '[{"username":', { mode: 0o600 });
  const running = new RunningCommand(['run', '--config', node.config]);
  t.after(() => running.kill('SIGKILL'));
  assert.equal(await running.waitForExit(), 78);
  assert.match(running.stderr, /line 1: .*\n {2}Correct the auth file/);
  assert.doesNotMatch(running.stdout + running.stderr, /"role":"leader"/);
});
