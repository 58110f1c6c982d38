// A cluster whose disks and links a test can slow down, hang or fail. Nothing restarts its nodes.
import { dirname } from 'node:path';
import { requires, requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { Cluster } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { ClusterNode } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { type FileFault, FileFaults } from './file-faults.ts';
import type { PeerProxy } from './peer-proxy.ts';
import { routeThroughProxy } from './proxied-cluster.ts';

/** The options of tests that inject file faults. */
export const needsFileFaults =
  process.platform === 'linux' && process.getuid?.() === 0
    ? requires('cc')
    : requiresThat(false, 'file faults need root on Linux');

/** Waits until a call has met the fault. */
export const waitForMatch = (fault: FileFault): Promise<boolean> =>
  eventually('a call meets the fault', async () => fault.matches().length > 0);

export class FaultyNode extends ClusterNode {
  /** From 0, as `Cluster` and `PeerProxy` count. */
  readonly at: number;
  readonly files: FileFaults;
  /** What `start` runs. A test may set that of another release. */
  program = stockadeProgram;
  /** If set, the node's clock is ahead by the milliseconds in this file. */
  clockShiftFile: string | undefined;
  readonly #cluster: Cluster;

  constructor(cluster: Cluster, at: number) {
    const { name, directory, port } = cluster.node(at);
    super({ name, directory, port }, (args, options) => cluster.command(args, options));
    this.at = at;
    this.files = new FileFaults(dirname(cluster.directory));
    this.#cluster = cluster;
  }

  override start(...settings: readonly string[]): RunningCommand {
    const { files, program, clockShiftFile } = this;
    const clock = clockShiftFile && {
      preload: new URL('./shifted-clock.ts', import.meta.url),
      environment: { CLOCK_SHIFT_FILE: clockShiftFile },
    };
    return this.startWith({ wrapper: files.wrapper, program, ...clock }, ...settings);
  }

  async waitForReady(): Promise<void> {
    await eventually(`node ${this.at} is ready`, () => {
      this.requireNoExit();
      return this.#cluster.isReady(this.at);
    });
  }

  /** The names of the alarms that are raised now. */
  async alarms(): Promise<readonly string[]> {
    return (await this.#cluster.status(this.at)).alarms.map(({ name }) => name);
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
