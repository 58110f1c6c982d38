// Three nodes that a test kills, restarts and upgrades itself.
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { Cluster, eventually, steadyElectionMs } from '#test/e2e/support/cluster.ts';
import { RunningCommand } from '#test/e2e/support/running-command.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { stockadeProgram } from '#test/support/programs.ts';

export const allNodes = [0, 1, 2];

/** By default, an overloaded machine can lack a leader for longer than the client repeats. */
const settings = isFullSize ? '' : `raft: { electionMs: ${steadyElectionMs} }\n`;

export class Nodes {
  readonly cluster: Cluster;
  readonly #processes = new Map<number, RunningCommand>();

  private constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  /** Writes their files, which go at the end of the test. Nothing runs yet. */
  static async prepare(t: TestContext): Promise<Nodes> {
    const nodes = new Nodes(await Cluster.withoutNodes(allNodes.length, settings));
    t.after(async () => {
      await Promise.all([...nodes.#processes.values()].map((node) => node.stop('SIGKILL')));
      await nodes.cluster.remove();
    });
    return nodes;
  }

  /** Runs these nodes, and waits until they are ready. */
  async start(numbers: readonly number[], program = stockadeProgram): Promise<void> {
    for (const at of numbers) {
      const { config } = this.cluster.file.nodes[at] ?? assert.fail();
      this.#processes.set(at, new RunningCommand(['run', '--config', config], { program }));
    }
    await this.waitUntilReady(numbers);
  }

  async waitUntilReady(numbers: readonly number[]): Promise<void> {
    for (const at of numbers) {
      await eventually(`node ${at} is ready`, async () => {
        const { code, stderr } = this.processOf(at);
        assert.equal(code, undefined, stderr);
        const response = await this.cluster.request(at, '/readyz').catch(() => undefined);
        return response?.status === 200;
      });
    }
  }

  async stop(at: number, signal: NodeJS.Signals): Promise<void> {
    this.cluster.disconnect();
    await this.processOf(at).stop(signal);
  }

  processOf(at: number): RunningCommand {
    return this.#processes.get(at) ?? assert.fail(`node ${at} was never started`);
  }
}
