// Signals during startup, shutdown or a crash of the API server.
import assert from 'node:assert/strict';
import { Agent } from 'node:https';
import { test } from 'node:test';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { prepareNode } from './prepared-node.ts';

test('a node survives an API server crash during a reload, and a reload during startup or shutdown', async (t) => {
  const node = await prepareNode();
  const running = new RunningCommand(['run', '--config', node.config]);
  t.after(() => running.kill('SIGKILL'));
  await running.waitForOutput(/serving/);
  const apiServer = childOf(running.pid, 'stockade-api-server');
  assert.ok(apiServer !== undefined);
  process.kill(apiServer, 'SIGSTOP');
  running.kill('SIGHUP');
  // The node is now waiting for its API server's response.
  await running.waitForOutput(/peer certificate/);
  process.kill(apiServer, 'SIGKILL');
  await running.waitForOutput(/"reason":"SIGHUP"/);
  const agent = new Agent({ ca: node.ca });
  const user = { name: 'admin', password: node.password };
  await eventually('the restarted API server responds', async () => {
    const response = await sendRequest(agent, node.httpPort, '/readyz', { user }).catch(
      () => undefined,
    );
    return response?.status === 200;
  });
  running.kill('SIGTERM');
  running.kill('SIGHUP');
  assert.equal(await running.waitForExit(), 0, running.stdout);

  // The node becomes leader before it listens for clients; the reload is deferred until then.
  const starting = new RunningCommand(['run', '--config', node.config]);
  t.after(() => starting.kill('SIGKILL'));
  await starting.waitForOutput(/"role":"leader"/);
  starting.kill('SIGHUP');
  await starting.waitForOutput(/"reason":"SIGHUP"/);

  // Log rotation scripts often send SIGUSR1, on which Node.js opens a debugger by default.
  starting.kill('SIGUSR1');
  await starting.waitForOutput(/"msg":"serving"/);
  assert.equal(await starting.stop(), 0, starting.stdout);
  assert.doesNotMatch(starting.stderr, /Debugger listening|Starting inspector/);
});
