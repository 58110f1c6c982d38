// Child processes: environment, signals and termination.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { spawnChild } from '#base/ipc/child.ts';
import type { ByteStream } from '#base/ipc/link.ts';

const start = (t: TestContext, program: string, name = 'child.js') => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-child-'));
  const file = join(directory, name);
  writeFileSync(join(directory, 'package.json'), '{"type":"module"}');
  writeFileSync(file, program);
  const child = spawnChild({
    file,
    execArguments: [],
    title: 'stockade-test-child',
    takesHandle: false,
    shellLimits: 'ulimit -c 0',
  });
  t.after(() => {
    child.kill();
    rmSync(directory, { recursive: true });
  });
  return child;
};

const firstChunk = (stream: ByteStream): Promise<string> =>
  new Promise((resolve) => stream.on('data', (chunk) => resolve(chunk.toString())));

const pipe = `import { Socket } from 'node:net';
const pipe = new Socket({ fd: 3, readable: true, writable: true });
pipe.on('close', () => process.exit(0));
pipe.resume();
`;

test('a child gets only the specified environment variables', async (t) => {
  const child = start(t, `${pipe}pipe.write(JSON.stringify(Object.keys(process.env).sort()));`);
  const names = JSON.parse(await firstChunk(child.stream)) as string[];
  // The shell that sets the limits adds PWD, SHLVL and _ of its own, depending on which one it is.
  const ours = names.filter((name) => !['PWD', 'SHLVL', '_', 'OLDPWD'].includes(name));
  assert.deepEqual(ours, ['LC_ALL', 'MALLOC_ARENA_MAX', 'TZ']);
});

test('only a child that runs from its sources has a code cache, which is next to them', async (t) => {
  const text = `${pipe}const { getCompileCacheDir } = await import('node:module');
pipe.write(String(getCompileCacheDir()));`;
  assert.equal(await firstChunk(start(t, text).stream), 'undefined');
  const child = start(t, text, 'child.ts');
  const cacheDirectory = fileURLToPath(new URL('../../../build/code-cache/', import.meta.url));
  assert.ok((await firstChunk(child.stream)).startsWith(cacheDirectory));
});

test('SIGUSR1 opens no debugger in a child', async (t) => {
  const child = start(
    t,
    `${pipe}process.on('SIGUSR2', () => pipe.write('still here'));pipe.write('up');`,
  );
  assert.equal(await firstChunk(child.stream), 'up');
  process.kill(child.pid, 'SIGUSR1');
  const later = firstChunk(child.stream);
  process.kill(child.pid, 'SIGUSR2');
  // The child may exit or continue, but must not open a debugger.
  await Promise.race([later, child.exited]);
  const refused = await new Promise<boolean>((resolve) => {
    const socket = connect(9229, '127.0.0.1');
    socket.on('error', () => resolve(true));
    socket.on('connect', () => {
      socket.destroy();
      resolve(false);
    });
  });
  assert.equal(refused, true);
});

test('a child exits when its pipe closes', async (t) => {
  const child = start(t, `${pipe}pipe.write('up');`);
  await firstChunk(child.stream);
  child.stream.destroy();
  assert.deepEqual(await child.exited, { code: 0, signal: null });
});

test('running out of descriptors is reported as an exited child', () => {
  const program = `import { openSync } from 'node:fs';
    import { spawnChild } from '${import.meta.resolve('#base/ipc/child.ts')}';
    try { for (;;) openSync('/dev/null'); } catch {}
    const child = spawnChild({ file: '', execArguments: [], title: '', shellLimits: '' });
    child.kill();
    await new Promise((resolve) => child.stream.on('close', resolve));
    await child.exited;`;
  const args = [process.execPath, '--input-type=module', '-e', program];
  const { status, stderr } = spawnSync('/bin/sh', ['-c', 'ulimit -n 64; exec "$@"', 'sh', ...args]);
  assert.equal(status, 0, String(stderr));
});

test('a stuck child is killed when its parent dies', () => {
  const program = `import { spawn } from 'node:child_process';
    import { killIfOrphaned } from '${import.meta.resolve('#base/ipc/lifecycle.ts')}';
    const { pid } = spawn('sleep', ['120'], { stdio: 'inherit' });
    killIfOrphaned({ pid, exited: new Promise(() => {}) });
    process.kill(process.pid, 'SIGKILL');`;
  // Returns once the child has closed the output that it inherited.
  const { error, signal } = spawnSync(process.execPath, ['--input-type=module', '-e', program], {
    timeout: 60_000,
  });
  assert.deepEqual([error, signal], [undefined, 'SIGKILL']);
});
