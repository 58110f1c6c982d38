// Checks linearizability under partitions, stalls, delays and connection resets, while clients read
// and write on every node.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { canIdentifyPeers } from '#test/e2e/support/peer-proxy.ts';
import { type ProxiedCluster, startProxiedCluster } from '#test/e2e/support/proxied-cluster.ts';
import { RecordedLoad } from '#test/e2e/support/recorded-load.ts';
import { unconfirmedReadErrors } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';

const rounds = Number(process.env['STOCKADE_PARTITION_ROUNDS'] ?? (isFullSize ? 2 : 1));

/** The number of operations of each kind that must complete under each fault. */
const operationsPerFault = 20;

/** The maximum number of connections reset in one storm. */
const stormResetsMax = 200;

const lastSeen = encodeURIComponent('SELECT word FROM seen ORDER BY rowid DESC LIMIT 1');

/** A cluster under load, and the network faults to inject. */
class FaultScenario {
  readonly #t: TestContext;
  readonly #running: ProxiedCluster;
  readonly #load: RecordedLoad;
  readonly #nodes: readonly number[];

  constructor(t: TestContext, running: ProxiedCluster, load: RecordedLoad) {
    this.#t = t;
    this.#running = running;
    this.#load = load;
    this.#nodes = running.cluster.file.nodes.map((_, at) => at);
  }

  /** The leader that a node sees, other than `excluded`. */
  leader(seenBy: number, excluded?: number): Promise<number> {
    return eventually('there is a leader', async () => {
      const at = await this.#running.cluster.leader(seenBy);
      return at === excluded ? undefined : at;
    });
  }

  /**
   * Isolates the leader by closing (`cut`) or freezing (`stall`) its connections, waits for the
   * others to continue, and reconnects it.
   */
  async isolateLeader(fault: 'cut' | 'stall'): Promise<void> {
    const { cluster, proxy } = this.#running;
    const { at: leader, term } = await cluster.waitForLeader();
    await this.#withFaults(`the leader is isolated (${fault})`, async () => {
      for (const other of this.#nodes.filter((at) => at !== leader)) {
        proxy[fault](leader, other);
        proxy[fault](other, leader);
      }
      await this.leader(this.#other(leader), leader);
    });
    // Stalled messages from the old term arrive now.
    await cluster.waitForLeader(leader, term);
  }

  /**
   * Pauses and isolates the leader until its successor has acknowledged a write, then resumes it.
   * For one election timeout it still acts as the leader. Only the quorum check prevents a
   * stale linearizable read.
   */
  async resumePartitioned(): Promise<void> {
    const { cluster, proxy } = this.#running;
    const leader = await this.leader(0);
    const other = this.#other(leader);
    const pid = cluster.file.nodes[leader]?.pid ?? 0;
    assert.notEqual(pid, 0);
    await this.#write(other, 'before');
    await this.#withFaults('the leader is paused and isolated', async () => {
      process.kill(pid, 'SIGSTOP');
      try {
        for (const at of this.#nodes.filter((node) => node !== leader)) {
          proxy.stall(leader, at);
          proxy.stall(at, leader);
        }
        await this.leader(other, leader);
        await this.#write(other, 'after');
        const read = cluster.request(leader, `/db/query?level=linearizable&q=${lastSeen}`);
        process.kill(pid, 'SIGCONT');
        await eventually('the old leader steps down', async () => {
          const seen = await cluster.leader(leader);
          return seen !== leader;
        });
        proxy.heal();
        const { status, text } = await read;
        this.#t.diagnostic(`the read of the leader that woke up: ${status}`);
        if (text.includes('"values"')) assert.match(text, /"after"/);
        else assert.match(text, unconfirmedReadErrors);
      } finally {
        process.kill(pid, 'SIGCONT');
      }
    });
  }

  /** Writes a value that all later reads must see. */
  async #write(at: number, value: string): Promise<void> {
    const { cluster } = this.#running;
    await eventually(`${value} is written`, async () => {
      const body = JSON.stringify([
        'CREATE TABLE IF NOT EXISTS seen (word)',
        ['INSERT INTO seen VALUES (?)', value],
      ]);
      const response = await cluster.request(at, '/db/execute?transaction', { body });
      return response.status === 200 && !response.text.includes('"error"');
    });
  }

  /** Isolates the largest possible minority, including the leader. */
  async split(): Promise<void> {
    const leader = await this.leader(0);
    const others = this.#nodes.filter((at) => at !== leader);
    const minority = [leader, ...others.slice(0, Math.floor((this.#nodes.length - 1) / 2) - 1)];
    const majority = this.#nodes.filter((at) => !minority.includes(at));
    await this.#withFaults('the cluster is split', async () => {
      for (const one of minority) {
        for (const other of majority) {
          this.#running.proxy.cut(one, other);
          this.#running.proxy.cut(other, one);
        }
      }
      await this.leader(majority[0] ?? 0, leader);
    });
  }

  /** A one-way partition from the leader to one follower. */
  async followerCannotReceive(): Promise<void> {
    const leader = await this.leader(0);
    await this.#withFaults('one direction is silent', () => {
      this.#running.proxy.stall(leader, this.#other(leader));
      return Promise.resolve();
    });
  }

  /** Delays all traffic, reorders it across connections, and keeps resetting connections. */
  async storm(): Promise<void> {
    const { proxy } = this.#running;
    const { reset } = proxy.counts;
    await this.#withFaults('traffic is delayed and connections are reset', () => {
      for (const from of this.#nodes) for (const to of this.#nodes) proxy.delay(from, to, 60);
      // Let a machine that reconnects slowly make progress too.
      const resetTimer = setInterval(() => {
        if (proxy.counts.reset < reset + stormResetsMax) proxy.resetRandomly(0.15);
      }, 150);
      const progress = this.#load.waitForProgress('the storm', operationsPerFault);
      const resets = eventually('connections are reset', () =>
        Promise.resolve(proxy.counts.reset > reset),
      );
      return Promise.all([progress, resets])
        .then(() => undefined)
        .finally(() => clearInterval(resetTimer));
    });
  }

  /** Heals the network, waits for progress on every node, and checks the history. */
  async verify(): Promise<void> {
    const { cluster, proxy } = this.#running;
    await this.#load.waitForProgress('the network is healthy', operationsPerFault);
    await this.#load.verify();
    const chains = await eventually('all nodes reach the same index', async () => {
      const found = await Promise.all(
        this.#nodes.map(async (at) => {
          const { json } = await cluster.request(at, '/status');
          return (json as { readonly store: { readonly outcome_chain: unknown } }).store
            .outcome_chain;
        }),
      );
      const texts = new Set(found.map((chain) => JSON.stringify(chain)));
      return texts.size === 1 ? texts : undefined;
    });
    assert.equal(chains.size, 1);
    this.#t.diagnostic(JSON.stringify({ ...this.#load.counts, ...proxy.counts }));
  }

  #other(node: number): number {
    return (node + 1) % this.#nodes.length;
  }

  async #withFaults(phase: string, injectFaults: () => Promise<void>): Promise<void> {
    try {
      await injectFaults();
      await this.#load.waitForProgress(phase, operationsPerFault);
    } finally {
      this.#running.proxy.heal();
    }
  }
}

const startScenario = async (t: TestContext, count: number): Promise<FaultScenario> => {
  const running = await startProxiedCluster(count);
  t.after(() => running.remove());
  const load = await RecordedLoad.start(running.cluster, isFullSize || count === 3 ? 4 : 2);
  t.after(() => load.stop());
  await load.waitForProgress('the network is healthy', operationsPerFault);
  return new FaultScenario(t, running, load);
};

const needsProxy = requiresThat(canIdentifyPeers, 'the proxy needs /proc to identify peers');

test(
  'three nodes, partitions and storms under load: the history is linearizable',
  needsProxy,
  async (t) => {
    const scenario = await startScenario(t, 3);
    await scenario.isolateLeader('cut');
    await scenario.isolateLeader('stall');
    await scenario.resumePartitioned();
    await scenario.followerCannotReceive();
    await scenario.storm();
    await scenario.verify();
  },
);

test(
  'five nodes, rounds of partitions and storms under load: the history is linearizable',
  needsProxy,
  async (t) => {
    const scenario = await startScenario(t, 5);
    for (let round = 0; round < rounds; round++) {
      await scenario.isolateLeader(round % 2 === 0 ? 'cut' : 'stall');
      await scenario.split();
      await scenario.resumePartitioned();
      await scenario.followerCannotReceive();
      await scenario.storm();
    }
    await scenario.verify();
  },
);
