// Runs `stockade`, and captures its output.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { runtimeEnvironment, runtimeOptions, smallYoungGeneration } from '#base/ipc/child.ts';
import { runtimeOf } from '#test/e2e/support/old-release.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { eventually, timeoutMs } from './wait.ts';

/** The exit code and output of a command. */
export interface CommandResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `stockade` to completion in `cwd`. */
export const stockade = (args: readonly string[], cwd = process.cwd()): Promise<CommandResult> =>
  new Promise((resolve) => {
    const child = spawn(process.execPath, [stockadeProgram, ...args], {
      cwd,
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: timeoutMs,
    });
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (chunk: Buffer) => {
      stdout += chunk.toString();
    });
    child.stderr.on('data', (chunk: Buffer) => {
      stderr += chunk.toString();
    });
    child.on('close', (code) => resolve({ code, stdout, stderr }));
  });

export interface CommandOptions {
  readonly input?: string | undefined;
  /** That of another release. */
  readonly program?: string | undefined;
  /** A module that the process imports first. */
  readonly preload?: URL;
  /** Of Node.js. */
  readonly runtimeOptions?: readonly string[];
  readonly cwd?: string;
  readonly environment?: NodeJS.ProcessEnv;
  /** A command that executes the rest of its arguments. */
  readonly wrapper?: readonly string[];
  /** Gives it a share of the CPU of its own, as under `stockade up`. Ctrl-C does not reach it. */
  readonly hasOwnSession?: boolean;
  /** A file descriptor that gets the output, which is then not captured. */
  readonly output?: number;
}

/** What the launcher and the systemd unit set. It matters to a measurement of memory. */
export const asInProduction = {
  runtimeOptions: [...runtimeOptions, smallYoungGeneration],
  environment: runtimeEnvironment,
} as const;

/** A command that runs while the test goes on. */
export class RunningCommand {
  readonly #child: ChildProcess;
  readonly #exitCode: Promise<number | null>;
  #hasExited = false;
  #stdout = '';
  #stderr = '';

  constructor(args: readonly string[], options: CommandOptions = {}) {
    const { program = stockadeProgram, output = 'pipe' } = options;
    const node = [
      runtimeOf(program),
      ...(options.runtimeOptions ?? ['--disable-warning=ExperimentalWarning']),
    ];
    if (options.preload !== undefined) node.push('--import', options.preload.href);
    const [file = '', ...words] = [...(options.wrapper ?? []), ...node, program, ...args];
    this.#child = spawn(file, words, {
      stdio: ['pipe', output, output],
      // Do not inherit the environment: a node refuses some variables.
      env: { PATH: '/usr/bin:/bin', ...options.environment },
      cwd: options.cwd,
      detached: options.hasOwnSession,
    });
    this.#child.stdout?.on('data', (chunk: Buffer) => {
      this.#stdout += chunk.toString();
    });
    this.#child.stderr?.on('data', (chunk: Buffer) => {
      this.#stderr += chunk.toString();
    });
    this.#child.stdin?.on('error', () => undefined);
    this.#child.stdin?.end(options.input ?? '');
    this.#exitCode = new Promise((resolve) => {
      this.#child.once('close', (code) => {
        this.#hasExited = true;
        resolve(code);
      });
    });
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get stdout(): string {
    return this.#stdout;
  }

  get stderr(): string {
    return this.#stderr;
  }

  /** Undefined until the process has exited and all its output has been read. */
  get code(): number | null | undefined {
    return this.#hasExited ? this.#child.exitCode : undefined;
  }

  /** Waits for matching output. Fails if the process exits first. */
  waitForOutput(pattern: RegExp): Promise<RegExpExecArray> {
    return eventually(`the output matches ${String(pattern)}`, () => {
      const match = pattern.exec(this.#stdout) ?? pattern.exec(this.#stderr);
      if (match === null && this.#hasExited) {
        throw new Error(
          `the process exited without printing ${String(pattern)}:\n${this.#stdout}${this.#stderr}`,
        );
      }
      return Promise.resolve(match);
    });
  }

  /** Waits for the exit code. */
  waitForExit(): Promise<number | null> {
    return this.#exitCode;
  }

  /** Waits for the end. A command that hangs is killed, and has no code. */
  async finish(): Promise<CommandResult> {
    using _deadline = setTimeout(() => this.kill('SIGKILL'), timeoutMs);
    return { code: await this.#exitCode, stdout: this.#stdout, stderr: this.#stderr };
  }

  /** Like `finish`, and asserts the exit code. */
  async expectExit(code = 0): Promise<CommandResult> {
    const result = await this.finish();
    assert.equal(result.code, code, `exited with ${result.code}: ${result.stdout}${result.stderr}`);
    return result;
  }

  kill(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Stops the process and returns its exit code. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    if (this.#child.exitCode === null && this.#child.signalCode === null) this.#child.kill(signal);
    return this.#exitCode;
  }
}
