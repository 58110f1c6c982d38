// Exiting while a V8 thread waits for garbage collection, where `process.exit` hangs.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';

const runUntilExit = (exitStatement: string) => {
  const program = `import { exitNow } from '${import.meta.resolve('#base/ipc/lifecycle.ts')}';
    import { pipeToParent } from '${import.meta.resolve('#base/ipc/child.ts')}';
    pipeToParent();
    process.on('exit', () => {
      process.stdout.write('heard');
      // The other thread fills the heap meanwhile.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
    });
    setImmediate(() => { ${exitStatement} });`;
  const stress = ['--stress-concurrent-allocation', '--max-old-space-size=64'];
  return spawnSync(process.execPath, [...stress, '--input-type=module', '-e', program], {
    encoding: 'utf8',
    timeout: 120_000,
    killSignal: 'SIGKILL',
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
  });
};

test('a process exits with its code after running exit listeners', () => {
  const { status, stdout, stderr } = runUntilExit('exitNow(3)');
  assert.deepEqual([status, stdout, stderr], [3, 'heard', '']);
});

test('a child reports an uncaught error and exits', () => {
  const { status, stderr } = runUntilExit("throw new Error('out of order')");
  assert.equal(status, 1);
  assert.match(stderr, /Error: out of order\n +at /);
});
