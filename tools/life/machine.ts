// One machine of the life test: a node's directory, its ports and its process.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { dump, load } from 'js-yaml';
import { steadyElectionMs } from '#test/e2e/support/cluster.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';
import type { Terminal } from './terminal.ts';

/** Few heartbeats and no needless elections, so that several clusters fit on a busy core. */
const runOptions = ['--raft.heartbeatMs=400', `--raft.electionMs=${steadyElectionMs}`];

type Section = Record<string, unknown>;

export class Machine {
  readonly name: string;
  readonly directory: string;
  /** Of the API. The peer port and the join port follow it. */
  readonly port: number;
  readonly #terminal: Terminal;
  #node: RunningCommand | undefined;

  constructor(name: string, directory: string, port: number, terminal: Terminal) {
    this.name = name;
    this.directory = directory;
    this.port = port;
    this.#terminal = terminal;
  }

  /** For `init` and `join`. */
  get portOptions(): readonly string[] {
    return ['--http-port', String(this.port), '--peer-port', String(this.port + 1)];
  }

  /** Whether the node was started and not stopped, even if it has exited by itself. */
  get isStarted(): boolean {
    return this.#node !== undefined;
  }

  pathOf(file: string): string {
    return join(this.directory, file);
  }

  /** Runs a command that acts on this machine's node. */
  run(...args: readonly string[]): Promise<string> {
    return this.#terminal.run(...args, '--data', this.directory);
  }

  /** Changes a dotted key of node.yaml. Undefined removes it. */
  configure(key: string, value: unknown): void {
    const path = this.pathOf('node.yaml');
    const config = load(readFileSync(path, 'utf8')) as Section;
    const parents = key.split('.');
    const leaf = parents.pop() ?? key;
    let section = config;
    for (const name of parents) {
      section[name] ??= {};
      section = section[name] as Section;
    }
    if (value === undefined) Reflect.deleteProperty(section, leaf);
    else section[leaf] = value;
    writeFileSync(path, dump(config));
  }

  /** Resolves when the node serves, which needs a quorum. */
  async start(): Promise<void> {
    this.#node = this.#terminal.start('run', '--config', this.pathOf('node.yaml'), ...runOptions);
    await this.#node.waitForOutput(/"msg":"serving"/);
  }

  /** SIGINT is an orderly stop that does not wait for load balancers. */
  async stop(signal: 'SIGINT' | 'SIGKILL' = 'SIGINT'): Promise<void> {
    this.requireNoExit();
    const node = this.#node;
    this.#node = undefined;
    await node?.stop(signal);
  }

  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }

  /** @throws Error if the node has exited without being told to */
  requireNoExit(): void {
    if (this.#node?.code === undefined) return;
    throw new Error(`${this.name} exited by itself, with code ${this.#node.code}`);
  }
}
