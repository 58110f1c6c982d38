// Runs a long-lived `stockade` command and captures its output.
import { type ChildProcess, spawn } from 'node:child_process';
import type { TestContext } from 'node:test';
import { stockadeProgram } from '#test/support/programs.ts';
import { eventually, freePortBase } from './cluster.ts';
import { runtimeOf } from './old-release.ts';

export class RunningCommand {
  readonly #child: ChildProcess;
  readonly #exitCode: Promise<number | null>;
  #hasExited = false;
  #stdout = '';
  #stderr = '';

  constructor(
    args: readonly string[],
    options: {
      readonly input?: string;
      /** That of another release. */
      readonly program?: string;
      /** A module that the process imports first. */
      readonly preload?: URL;
      readonly cwd?: string;
      readonly environment?: Readonly<Record<string, string>>;
      /** A command that executes the rest of its arguments. */
      readonly wrapper?: readonly string[];
    } = {},
  ) {
    const { program = stockadeProgram } = options;
    const node = [runtimeOf(program), '--disable-warning=ExperimentalWarning'];
    if (options.preload !== undefined) node.push('--import', options.preload.href);
    const [file = '', ...words] = [...(options.wrapper ?? []), ...node, program, ...args];
    this.#child = spawn(file, words, {
      stdio: ['pipe', 'pipe', 'pipe'],
      // Do not inherit the environment: a node refuses some variables.
      env: { PATH: '/usr/bin:/bin', ...options.environment },
      ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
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
      return Promise.resolve(match ?? undefined);
    });
  }

  /** Waits for the exit code. */
  waitForExit(): Promise<number | null> {
    return this.#exitCode;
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

/** Admits a node to the `stockade up` cluster in `directory`, and lets it join with its `data`. */
export const admitAndJoin = async (
  t: TestContext,
  name: string,
  directory: string,
  data: string,
) => {
  const admitting = new RunningCommand(['admit', name, '--data', directory]);
  t.after(() => admitting.stop());
  const line = new RegExp(`^stockade join (STK1-${name}-\\S+)$`, 'm');
  const [, token = ''] = await admitting.waitForOutput(line);
  const port = await freePortBase(1);
  const ports = ['--http-port', String(port), '--peer-port', String(port + 1)];
  const joining = new RunningCommand(['join', '-', '--data', data, ...ports], {
    input: `${token}\n`,
  });
  t.after(() => joining.stop());
  return { admitting, joining, port };
};
