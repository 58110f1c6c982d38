// Measures a whole command, including its start and its child processes.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { memoryMiBOf } from './process-tree.ts';

const samplingIntervalMs = 200;

/** Runs Node.js with these arguments, and asserts that it succeeds. */
export const measureCommand = async (args: readonly string[]) => {
  const startMs = performance.now();
  const command = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  let [stderr, peakMiB] = ['', 0];
  command.stderr.on('data', (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  using _sampling = setInterval(() => {
    peakMiB = Math.max(peakMiB, memoryMiBOf([command.pid ?? 0]));
  }, samplingIntervalMs);
  const [code] = await once(command, 'close');
  assert.equal(code, 0, stderr);
  return { stderr, peakMiB, seconds: (performance.now() - startMs) / 1000 };
};
