// Starts and stops individual nodes of a cluster that runs with --no-restart.
import { type ChildProcess, spawn } from 'node:child_process';
import type { TestContext } from 'node:test';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { runtimeOf } from './old-release.ts';

/** Starts a node that is stopped when the test ends. */
export const startNode = (
  t: Pick<TestContext, 'after'>,
  config: string,
  stderr: 'ignore' | 'pipe' = 'ignore',
  program = stockadeProgram,
): ChildProcess => {
  const child = spawn(
    runtimeOf(program),
    ['--disable-warning=ExperimentalWarning', program, 'run', '--config', config],
    // In a session of its own, as under `stockade up`, a node has its own share of the CPU.
    { stdio: ['ignore', 'ignore', stderr], env: { PATH: '/usr/bin:/bin' }, detached: true },
  );
  t.after(() => child.kill('SIGKILL'));
  return child;
};

/** Signals a child process and waits for it to exit. */
export const killAndWait = async (child: ChildProcess, signal: NodeJS.Signals): Promise<void> => {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = new Promise((resolve) => child.once('exit', resolve));
  child.kill(signal);
  await exited;
};

/** Signals a process by ID and waits for it to exit. */
export const killPid = async (pid: number, signal: NodeJS.Signals): Promise<void> => {
  process.kill(pid, signal);
  await eventually(`process ${pid} has exited`, () => {
    try {
      process.kill(pid, 0);
      return Promise.resolve(false);
    } catch {
      return Promise.resolve(true);
    }
  });
};
