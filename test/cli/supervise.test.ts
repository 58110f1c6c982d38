// Waiting for a node that `up`, `init` or `join` has started.
import assert from 'node:assert/strict';
import { openSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { superviseNode, waitForStart } from '#cli/up/supervise.ts';
import { temporaryDirectory } from '#test/db/support.ts';

const stop = { isRequested: () => false, requested: Promise.withResolvers<void>().promise };
const waiting = { name: 'n1', config: '', log: 'n1.log' };

test('while a node starts slowly, the user is told where its log is', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const write = t.mock.method(process.stderr, 'write', () => true);
  let polls = 0;
  const probe = async (): Promise<boolean> => {
    t.mock.timers.tick(20 * 60_000);
    polls += 1;
    return polls === 3;
  };
  assert.equal(await waitForStart(waiting, [], stop, probe), true);
  assert.match(String(write.mock.calls.at(-1)?.arguments[0]), /n1 is not ready yet; see n1\.log/);
});

test('the wait ends when any node keeps exiting, and the error names that one', async (t) => {
  const directory = temporaryDirectory(t);
  const files = { name: 'n2', config: join(directory, 'missing'), log: join(directory, 'log') };
  const events = { onStarted: () => undefined, onExited: () => undefined };
  const node = superviseNode(files, true, (path) => openSync(path, 'a'), events);
  t.after(() => node.stop('SIGTERM', 0));
  const started = waitForStart(waiting, [node], stop, async () => false);
  await assert.rejects(started, { code: 'not_ready', message: 'node n2 failed to start' });
});
