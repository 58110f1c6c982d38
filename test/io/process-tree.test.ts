// The memory of a tree of processes.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { systemFiles } from '#io/file-system.ts';
import { treeMemoryOf } from '#io/proc.ts';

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
