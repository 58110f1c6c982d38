// Runs a tool as a child process and captures its output.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { codeCacheEnvironment } from '#base/io/code-cache.ts';
import { root } from '#test/structure/source-text.ts';

/** A tool's output and exit code. */
export interface ToolRun {
  readonly code: number | null;
  readonly out: string;
  readonly problems: string;
}

/** Runs a file of the project with arguments. */
export const runTool = async (file: string, ...parameters: string[]): Promise<ToolRun> => {
  const child = spawn(
    process.execPath,
    ['--disable-warning=ExperimentalWarning', join(root, file), ...parameters],
    { stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, ...codeCacheEnvironment(file) } },
  );
  let out = '';
  let problems = '';
  child.stdout.on('data', (chunk: Buffer) => {
    out += chunk.toString('utf8');
  });
  child.stderr.on('data', (chunk: Buffer) => {
    problems += chunk.toString('utf8');
  });
  await once(child, 'close');
  return { code: child.exitCode, out, problems };
};
