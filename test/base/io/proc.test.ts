// The priority of a process, and the memory of a tree of processes.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { treeMemoryOf } from '#base/io/proc.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';

const program = `import { readdirSync, readFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { lowerPriority } from '${import.meta.resolve('#base/io/proc.ts')}';
const group = () => readFileSync('/proc/self/autogroup', 'latin1');
const before = group();
lowerPriority();
const threads = readdirSync('/proc/self/task').map((id) => getPriority(Number(id)));
process.stdout.write(JSON.stringify([Math.min(...threads) >= 10, group() !== before]));`;

const runChild = async (detached: boolean): Promise<unknown> => {
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], { detached });
  return JSON.parse(await text(child.stdout));
};

// Linux allows unprivileged processes one such change per 100 ms, system-wide.
const mayRun = existsSync('/proc/self/autogroup') && process.getuid?.() === 0;
const needsAutogroups = requiresThat(mayRun, 'needs autogroups of Linux, and root');

test(
  'priority is lowered for all threads, and for the autogroup of a session leader',
  needsAutogroups,
  async () => {
    assert.deepEqual(await runChild(true), [true, true]);
    assert.deepEqual(await runChild(false), [true, false]);
  },
);

test("a child that is still a copy of its parent does not count the parent's memory again", async (t) => {
  const script = "(echo forked; read line; exec /bin/sh -c 'echo started; read line'); true";
  const parent = spawn('/bin/sh', ['-c', script]);
  t.after(() => parent.stdin.end());
  const count = () => treeMemoryOf(parent.pid ?? 0, systemFiles).length;
  await once(parent.stdout, 'data');
  assert.equal(count(), 1);
  parent.stdin.write('\n');
  await once(parent.stdout, 'data');
  assert.equal(count(), 2);
});
