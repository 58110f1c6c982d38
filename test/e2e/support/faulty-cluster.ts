// A cluster whose disks and links a test can slow down, hang or fail. Nothing restarts its nodes.
import { dirname, join } from 'node:path';
import { requires, requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { Cluster, eventually } from './cluster.ts';
import { type FileFault, FileFaults } from './file-faults.ts';
import type { PeerProxy } from './peer-proxy.ts';
import { routeThroughProxy } from './proxied-cluster.ts';
import { RunningCommand } from './running-command.ts';

/** The options of tests that inject file faults. */
export const needsFileFaults =
  process.platform === 'linux' && process.getuid?.() === 0
    ? requires('cc')
    : requiresThat(false, 'file faults need root on Linux');

/** Waits until a call has met the fault. */
export const waitForMatch = (fault: FileFault): Promise<boolean> =>
  eventually('a call meets the fault', async () => fault.matches().length > 0);

export class FaultyNode {
  /** From 0, as `Cluster` and `PeerProxy` count. */
  readonly at: number;
  /** Holds node.yaml, `certs` and `data`. */
  readonly directory: string;
  readonly data: string;
  readonly files: FileFaults;
  /** What `start` runs. A test may set that of another release. */
  program = stockadeProgram;
  /** If set, the node's clock is ahead by the milliseconds in this file. */
  clockShiftFile: string | undefined;
  readonly #cluster: Cluster;
  #process: RunningCommand | undefined;

  constructor(cluster: Cluster, at: number) {
    this.at = at;
    this.directory = join(cluster.directory, `n${at + 1}`);
    this.data = join(this.directory, 'data');
    this.files = new FileFaults(dirname(cluster.directory));
    this.#cluster = cluster;
  }

  /** The latest run. Its `stderr` is the log. */
  get process(): RunningCommand {
    if (this.#process === undefined) throw new Error(`node ${this.at} was never started`);
    return this.#process;
  }

  /** Runs the node with further options of `stockade run`. */
  start(...options: readonly string[]): void {
    const args = ['run', '--config', join(this.directory, 'node.yaml'), ...options];
    const { program, clockShiftFile } = this;
    this.#process = new RunningCommand(args, {
      wrapper: this.files.wrapper,
      program,
      ...(clockShiftFile && {
        preload: new URL('./shifted-clock.ts', import.meta.url),
        environment: { CLOCK_SHIFT_FILE: clockShiftFile },
      }),
    });
  }

  async kill(): Promise<void> {
    await this.#process?.stop('SIGKILL');
  }

  async waitForReady(): Promise<void> {
    await eventually(`node ${this.at} is ready`, async () => {
      if (this.process.code !== undefined) throw new Error(`exited: ${this.process.stderr}`);
      const response = await this.#cluster.request(this.at, '/readyz').catch(() => undefined);
      return response?.status === 200;
    });
  }

  /** The names of the alarms that are raised now. */
  async alarms(): Promise<readonly string[]> {
    const { json } = await this.#cluster.request(this.at, '/status');
    return (json as { alarms: { name: string }[] }).alarms.map(({ name }) => name);
  }

  async waitForAlarm(name: string, state: 'raised' | 'cleared' = 'raised'): Promise<void> {
    await eventually(`${name} is ${state} on node ${this.at}`, async () => {
      const alarms = await this.alarms().catch(() => undefined);
      return alarms?.includes(name) === (state === 'raised');
    });
  }
}

export class FaultyCluster {
  readonly cluster: Cluster;
  readonly proxy: PeerProxy;
  readonly nodes: readonly FaultyNode[];

  private constructor(cluster: Cluster, proxy: PeerProxy) {
    this.cluster = cluster;
    this.proxy = proxy;
    this.nodes = cluster.file.nodes.map((_, at) => new FaultyNode(cluster, at));
  }

  /** Writes the files of `count` nodes, with `settings` (YAML) appended to each configuration. */
  static async prepare(count = 3, settings = ''): Promise<FaultyCluster> {
    const cluster = await Cluster.withoutNodes(count, settings);
    return new FaultyCluster(cluster, await routeThroughProxy(cluster));
  }

  /** Runs all nodes with further options of `stockade run`, and waits until they are ready. */
  async start(...options: readonly string[]): Promise<void> {
    for (const node of this.nodes) node.start(...options);
    for (const node of this.nodes) await node.waitForReady();
  }

  node(at: number): FaultyNode {
    const node = this.nodes[at];
    if (node === undefined) throw new Error(`there is no node ${at}`);
    return node;
  }

  /** Ends all faults of files and links. */
  heal(): void {
    for (const { files } of this.nodes) files.heal();
    this.proxy.heal();
  }

  /** Kills the nodes, and removes their files. */
  async remove(): Promise<void> {
    this.heal();
    await Promise.all(this.nodes.map((node) => node.kill()));
    await this.proxy.close();
    await this.cluster.remove();
  }
}
