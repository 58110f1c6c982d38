// The log's sink with each kind of standard error.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { timeoutMs } from '#test/harness/wait.ts';
import { testProgramOptions } from '#test/support/programs.ts';

const program = [...testProgramOptions, join(import.meta.dirname, 'log-sink-main.ts')];
const options = { encoding: 'utf8', timeout: timeoutMs } as const;

/** In Python, because Node.js can create neither a pipe nor a terminal. */
const brokenSinks = {
  'a pipe that nobody reads': '_, sink = os.pipe()',
  'a socket that nobody reads': '_, sink = socket.socketpair()',
  'a terminal that nobody reads': '_, sink = os.openpty()',
  'a closed pipe': 'end, sink = os.pipe(); os.close(end)',
  'a full disk': 'sink = open("/dev/full", "w")',
};

for (const [name, open] of Object.entries(brokenSinks)) {
  test(`with ${name}, a process drops lines, goes on and can exit`, requires('python3'), () => {
    const script = `import os, socket, subprocess, sys; ${open}; sys.exit(subprocess.call(sys.argv[1:], stderr=sink))`;
    const { status, stdout } = spawnSync(
      'python3',
      ['-c', script, process.execPath, ...program, '10000'],
      options,
    );
    assert.equal(status, 7);
    const { fault, dropped } = JSON.parse(stdout) as { fault?: string; dropped: number };
    assert.ok(fault !== undefined && dropped > 5000, stdout);
  });
}

test('a working sink gets every line, also the one just before an exit', () => {
  const { stderr, stdout } = spawnSync(process.execPath, [...program, '50'], options);
  const expected = [...Array.from({ length: 50 }, (_, line) => String(line)), 'last'];
  assert.deepEqual(stderr.trim().split(/\s+/).sort(), expected.sort());
  assert.equal(stdout, '{"dropped":0}');
});
