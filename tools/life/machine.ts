// One machine of the life test: a node whose commands the operator types into the terminal.
import { readFileSync, writeFileSync } from 'node:fs';
import { dump, load } from 'js-yaml';
import { steadyElectionMs } from '#test/harness/cluster.ts';
import { ClusterNode } from '#test/harness/node.ts';
import type { Terminal } from './terminal.ts';

/** Few heartbeats and no needless elections, so that several clusters fit on a busy core. */
const settings = ['--raft.heartbeatMs=400', `--raft.electionMs=${steadyElectionMs}`];

type Section = Record<string, unknown>;

export class Machine extends ClusterNode {
  readonly #terminal: Terminal;

  constructor(name: string, directory: string, port: number, terminal: Terminal) {
    super({ name, directory, port, settings }, (args) => terminal.start(...args));
    this.#terminal = terminal;
  }

  /** Runs a command that acts on this machine's node. */
  run(...args: readonly string[]): Promise<string> {
    return this.#terminal.run(...args, '--data', this.directory);
  }

  /** Changes a dotted key of node.yaml. Undefined removes it. */
  configure(key: string, value: unknown): void {
    const config = load(readFileSync(this.config, 'utf8')) as Section;
    const parents = key.split('.');
    const leaf = parents.pop() ?? key;
    let section = config;
    for (const name of parents) {
      section[name] ??= {};
      section = section[name] as Section;
    }
    if (value === undefined) Reflect.deleteProperty(section, leaf);
    else section[leaf] = value;
    writeFileSync(this.config, dump(config));
  }

  /** @throws Error if the node has exited before, which is a finding */
  override stop(signal?: NodeJS.Signals): Promise<number | null> {
    this.requireNoExit();
    return super.stop(signal);
  }

  /** Resolves when the node serves again. */
  override async restart(): Promise<void> {
    await this.stop();
    await this.serve();
  }
}
