// Runs the program in this process, in a temporary directory, with a settable clock.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { CommanderError } from '@commander-js/extra-typings';
import { exitCodeOf } from '#base/command-line/exit-code.ts';
import { throwUsageErrors, toCodedError } from '#base/command-line/program.ts';
import type { CodedError } from '#base/errors.ts';
import { program } from '#certs-tool/program.ts';
import { temporaryDirectory } from './fixture.ts';

export interface RunResult {
  readonly exit: number;
  readonly out: readonly string[];
  readonly err: readonly string[];
  readonly error: CodedError | undefined;
}

export interface Workspace {
  readonly run: (...args: readonly string[]) => RunResult;
  /** Runs a command that must succeed and returns its JSON output. */
  readonly json: (...args: readonly string[]) => unknown;
  now: Date;
}

throwUsageErrors(program);

/** Changes the working directory, so tests that use it cannot run concurrently. */
export const createWorkspace = (context: TestContext): Workspace => {
  const previousDirectory = process.cwd();
  process.chdir(temporaryDirectory(context));
  context.after(() => process.chdir(previousDirectory));
  context.mock.timers.enable({ apis: ['Date'] });
  const run = (...args: readonly string[]): RunResult => {
    context.mock.timers.setTime(workspace.now.getTime());
    const output = { stdout: '', stderr: '' };
    const mocks = (['stdout', 'stderr'] as const).map((stream) =>
      context.mock.method(process[stream], 'write', (text: string) => {
        output[stream] += text;
        return true;
      }),
    );
    let error: CodedError | undefined;
    try {
      program.parse(args, { from: 'user' });
    } catch (thrown) {
      if (!(thrown instanceof CommanderError)) error = toCodedError(thrown);
    }
    for (const { mock } of mocks) mock.restore();
    const exit = error === undefined ? Number(process.exitCode ?? 0) : exitCodeOf(error.code);
    process.exitCode = undefined;
    const linesOf = (text: string): string[] => text.split('\n').slice(0, -1);
    const errorLines = [error?.message, error?.details.hint].filter((line) => line !== undefined);
    return {
      exit,
      out: linesOf(output.stdout),
      err: [...linesOf(output.stderr), ...errorLines],
      error,
    };
  };
  const workspace: Workspace = {
    run,
    json: (...args) => {
      const { exit, out, err } = run(...args, '--json');
      if (exit !== 0) throw new Error(err.join('\n'));
      return JSON.parse(out.join('\n'));
    },
    now: new Date('2026-06-01T12:00:00Z'),
  };
  return workspace;
};

export const readText = (path: string): string => readFileSync(path, 'utf8');
export const cluster = '0123456789abcdef0123456789abcdef';

/** A workspace with both CAs and a certificate for node n1 in certs/n1. */
export const workspaceWithNode = (context: TestContext): Workspace => {
  const workspace = createWorkspace(context);
  assert.equal(workspace.run('ca', 'new', '--cluster', cluster).exit, 0);
  assert.equal(workspace.run('node', 'n1', '--host', 'n1.lan').exit, 0);
  return workspace;
};

/** Runs a command that must fail and returns its exit code and error. */
export const runFailing = (workspace: Workspace, ...args: readonly string[]) => {
  const { exit, error } = workspace.run(...args);
  return { exit, code: error?.code, message: error?.message ?? '' };
};

/** The problems that `verify` reports for a directory, one per line. */
export const verifyProblems = (workspace: Workspace, directory: string): string => {
  const { exit, out } = workspace.run('verify', directory, '--json');
  const findings: { problem?: string }[] = JSON.parse(out.join('\n'));
  const problems = findings.flatMap(({ problem }) => problem ?? []);
  assert.equal(exit, problems.length === 0 ? 0 : 1);
  return problems.join('\n');
};
