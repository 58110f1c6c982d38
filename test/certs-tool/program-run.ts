// Runs the program in-process in a temporary directory, with a settable clock and deterministic
// randomness.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { runProgram } from '#certs-tool/program.ts';
import { diskFiles, type Machine } from '#certs-tool/system.ts';
import { temporaryDirectory } from './fixture.ts';

export interface RunResult {
  readonly exit: number;
  readonly out: readonly string[];
  readonly err: readonly string[];
}

export interface Workspace {
  readonly run: (...args: readonly string[]) => RunResult;
  /** Runs a command that must succeed and returns its JSON output. */
  readonly json: (...args: readonly string[]) => unknown;
  readonly machine: Machine;
  now: Date;
  standardInput: string;
}

const countingBytes = (): Machine['randomBytes'] => {
  let count = 0;
  return (size) => {
    count += 1;
    return createHash('sha512').update(String(count)).digest().subarray(0, size);
  };
};

/** Changes the working directory, so tests that use it cannot run concurrently. */
export const createWorkspace = (context: TestContext): Workspace => {
  const previousDirectory = process.cwd();
  process.chdir(temporaryDirectory(context));
  context.after(() => process.chdir(previousDirectory));
  const machine: Machine = {
    files: diskFiles,
    now: () => workspace.now,
    randomBytes: countingBytes(),
    standardInput: () => workspace.standardInput,
    isAlive: (pid) => pid === 4711,
    pid: 42,
  };
  const run = (...args: readonly string[]): RunResult => {
    const [out, err]: [string[], string[]] = [[], []];
    const exit = runProgram(args, {
      machine,
      version: '1.2.3',
      out: (line) => out.push(line),
      err: (line) => err.push(line),
    });
    return { exit, out, err };
  };
  const workspace: Workspace = {
    run,
    json: (...args) => {
      const { exit, out, err } = run(...args, '--json');
      if (exit !== 0) throw new Error(err.join('\n'));
      return JSON.parse(out.join('\n'));
    },
    machine,
    now: new Date('2026-06-01T12:00:00Z'),
    standardInput: '',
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
  const { exit, err } = workspace.run(...args, '--json');
  const { error }: { error?: { code: string; message: string } } = JSON.parse(err.join('\n'));
  return { exit, code: error?.code, message: error?.message ?? '' };
};

/** The problem codes that `verify` reports for a directory. */
export const verifyProblems = (workspace: Workspace, directory: string): string[] => {
  const { exit, out } = workspace.run('verify', directory, '--json');
  const findings: { problems: { code: string }[] }[] = JSON.parse(out.join('\n'));
  const codes = findings.flatMap(({ problems }) => problems.map(({ code }) => code));
  assert.equal(exit, codes.length === 0 ? 0 : 1);
  return codes.sort();
};
