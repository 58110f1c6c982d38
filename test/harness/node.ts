// One node: its directory, its ports, and the process that a test or a tool starts for it.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { withTargetNode } from '#cli/target.ts';
import type { CommandOptions, RunningCommand } from './command.ts';
import { eventually } from './wait.ts';

/** The line that a node logs when it is ready for the first time. */
export const serving = /"msg":"serving"/;

export interface NodeOptions {
  readonly name: string;
  readonly directory: string;
  /** Of the API. The peer port and the join port follow it. */
  readonly port: number;
  /** By default, loopback. */
  readonly host?: string;
  /** For all commands on the node's machine. */
  readonly launch?: CommandOptions;
  /** For each `stockade run`: its options, and what it adds to `launch`. */
  readonly settings?: readonly string[];
  readonly runLaunch?: CommandOptions;
}

/** Starts a command, and ends it when the test ends. */
export type StartCommand = (args: readonly string[], options: CommandOptions) => RunningCommand;

export class ClusterNode {
  readonly name: string;
  /** Holds node.yaml, `certs` and `data`. */
  readonly directory: string;
  readonly config: string;
  readonly data: string;
  readonly host: string;
  readonly port: number;
  readonly #options: NodeOptions;
  readonly #startCommand: StartCommand;
  #process: RunningCommand | undefined;
  #isStarted = false;

  constructor(options: NodeOptions, startCommand: StartCommand) {
    this.name = options.name;
    this.directory = options.directory;
    this.config = this.pathOf('node.yaml');
    this.data = this.pathOf('data');
    this.host = options.host ?? '127.0.0.1';
    this.port = options.port;
    this.#options = options;
    this.#startCommand = startCommand;
  }

  get url(): string {
    return `https://${this.host}:${this.port}`;
  }

  get peerAddress(): string {
    return `${this.host}:${this.port + 1}`;
  }

  /** For `init` and `join`. */
  get portOptions(): readonly string[] {
    return ['--http-port', String(this.port), '--peer-port', String(this.port + 1)];
  }

  /** The latest run that `start` began. Its `stderr` is the log. */
  get process(): RunningCommand {
    return this.#process ?? assert.fail(`${this.name} was never started`);
  }

  /** Of that run, or 0 if it has ended. */
  get pid(): number {
    return this.#process !== undefined && this.#process.code === undefined ? this.#process.pid : 0;
  }

  /** Whether the node was started and not stopped, even if it has exited by itself. */
  get isStarted(): boolean {
    return this.#isStarted;
  }

  pathOf(...parts: readonly string[]): string {
    return join(this.directory, ...parts);
  }

  /** Starts a command on the node's machine. */
  command(args: readonly string[], options: CommandOptions = {}): RunningCommand {
    const { launch } = this.#options;
    const wrapper = [...(launch?.wrapper ?? []), ...(options.wrapper ?? [])];
    return this.#startCommand(args, { ...launch, ...options, wrapper });
  }

  /** Runs the node with further options of `stockade run`. Does not wait. */
  start(...settings: readonly string[]): RunningCommand {
    return this.startWith({}, ...settings);
  }

  startWith(launch: CommandOptions, ...settings: readonly string[]): RunningCommand {
    const args = ['run', '--config', this.config, ...(this.#options.settings ?? []), ...settings];
    this.#process = this.command(args, { ...this.#options.runLaunch, ...launch });
    this.#isStarted = true;
    return this.#process;
  }

  /** Like `start`, but resolves when the node serves, which needs a quorum. */
  async serve(...settings: readonly string[]): Promise<RunningCommand> {
    const run = this.start(...settings);
    await run.waitForOutput(serving);
    return run;
  }

  /** Returns the exit code. SIGINT is an orderly stop that does not wait for load balancers. */
  async stop(signal: NodeJS.Signals = 'SIGINT'): Promise<number | null> {
    this.#isStarted = false;
    return (await this.#process?.stop(signal)) ?? null;
  }

  async kill(): Promise<void> {
    await this.stop('SIGKILL');
  }

  /** Stops the node if it runs, and starts it, by default in this release. Does not wait. */
  async restart(program = this.#options.launch?.program): Promise<void> {
    await this.stop();
    this.startWith({ program });
  }

  /** @throws Error if the node has exited without being told to */
  requireNoExit(): void {
    if (!this.#isStarted || this.process.code === undefined) return;
    const { code, stderr } = this.process;
    throw new Error(`${this.name} exited by itself, with code ${code}: ${stderr.slice(-2000)}`);
  }

  makeLeader(): Promise<unknown> {
    return transferLeadership(this.data, this.name);
  }
}

/** Does what `stockade transfer NAME --data DATA` does, until it succeeds. */
export const transferLeadership = (data: string, name: string): Promise<unknown> =>
  eventually(`${name} leads`, () =>
    withTargetNode({ data }, (node) => node.transfer(name)).catch(() => undefined),
  );
