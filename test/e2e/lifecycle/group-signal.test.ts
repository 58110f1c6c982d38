// `timeout` and dumb-init signal the process group, so a node can get SIGTERM more than once.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { test } from 'node:test';
import { isNodeRunning } from '#cli/cluster/admin-client.ts';
import { sendSignal } from '#test/e2e/support/process-tree.ts';
import { eventually } from '#test/harness/wait.ts';
import { prepareNode } from './prepared-node.ts';

const launcher = join(import.meta.dirname, '../../../tools/stockade.mjs');

test('a node finishes its requests and exits with 0, however often SIGTERM arrives', async (t) => {
  const { config, httpPort, ca, password } = await prepareNode();
  appendFileSync(config, 'node.drainMs: 120000\n');
  const child = spawn(process.execPath, [launcher, 'run', '--config', config], {
    detached: true,
  });
  const group = -(child.pid ?? assert.fail('the launcher did not start'));
  t.after(() => {
    if (child.exitCode === null && child.signalCode === null) process.kill(group, 'SIGKILL');
  });
  const exited = once(child, 'exit');
  let log = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      log += chunk.toString();
    });
  }
  const waitForLog = (text: string) => eventually(text, () => Promise.resolve(log.includes(text)));
  await waitForLog('"serving"');

  // The node cannot stop before this request has its body.
  const running = request(`https://127.0.0.1:${httpPort}/db/query?level=none`, {
    method: 'POST',
    ca,
    agent: false,
    auth: `admin:${password}`,
    headers: { expect: '100-continue', 'content-type': 'application/json' },
  });
  await once(running, 'continue');
  const responded = once(running, 'response');
  process.kill(group, 'SIGTERM');
  await waitForLog('stopping');
  process.kill(group, 'SIGTERM');
  running.end('["SELECT 1"]');
  const [response] = await responded;
  assert.equal(response.resume().statusCode, 200);
  assert.deepEqual(await exited, [0, null], log);
});

test('a node does not outlive a launcher that is killed', async (t) => {
  const { config, data } = await prepareNode();
  const child = spawn(process.execPath, [launcher, 'run', '--config', config], {
    stdio: 'ignore',
    detached: true,
  });
  t.after(() => sendSignal(-(child.pid ?? assert.fail()), 'SIGKILL'));
  await eventually('the node runs', () => isNodeRunning(data));
  child.kill('SIGKILL');
  await eventually('the node has exited', async () => !(await isNodeRunning(data)));
});
