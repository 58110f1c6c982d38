// A rolling restart under write load. When a write fails, its client retries on the next node after
// 250 ms. STOCKADE_TEST_ROLLING adds seconds between restarts.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { test } from 'node:test';
import { messageOf } from '#base/errors.ts';
import { ClientPace } from '#test/e2e/support/client-pace.ts';
import { bootstrapOptions, prepareBootstrap } from '#test/harness/bootstrap.ts';
import { type Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';

const clientsCount = 4;
const retryMs = 250;
const pauseMs = Number(process.env['STOCKADE_TEST_ROLLING'] ?? 0) * 1000;

const pace = new ClientPace(0);

/** A 100 ms timer that is this late indicates a stalled machine. */
const stallMsMin = 1000;

/** Records when the machine last stalled. */
class StallMonitor {
  lastStallMs = Number.NEGATIVE_INFINITY;
  #lastTickMs = performance.now();
  readonly #timer = setInterval(() => {
    const nowMs = performance.now();
    if (nowMs - this.#lastTickMs > stallMsMin) this.lastStallMs = nowMs;
    this.#lastTickMs = nowMs;
  }, 100);

  stop(): void {
    clearInterval(this.#timer);
  }
}

/** A client that writes numbered rows until it is told to stop. */
class Writer {
  readonly #nodes: Cluster;
  readonly #agent: Agent;
  readonly #client: number;
  readonly #stallMonitor: StallMonitor;
  #at: number;
  #stopped = false;
  /** Milliseconds from the first attempt to success of every write. */
  readonly latenciesMs: number[] = [];
  readonly failures: string[] = [];
  /** Failures per write. Failures during a machine stall cannot be attributed to the restart. */
  readonly failuresPerWrite: number[] = [];

  constructor(nodes: Cluster, client: number, stallMonitor: StallMonitor) {
    this.#nodes = nodes;
    this.#stallMonitor = stallMonitor;
    this.#client = client;
    this.#at = client % 3;
    const ca = readFileSync(join(nodes.node(0).directory, 'certs', 'client-ca.crt'));
    this.#agent = new Agent({ ca, keepAlive: true });
  }

  stop(): void {
    this.#stopped = true;
  }

  async run(): Promise<void> {
    for (let row = 0; !this.#stopped; row++) {
      const startMs = performance.now();
      let attempts = 0;
      for (;;) {
        attempts += 1;
        const failure = await this.#write(`${this.#client}-${row}`);
        if (failure === '') break;
        this.failures.push(failure);
        this.#at = (this.#at + 1) % 3;
        await pause(retryMs);
        assert.ok(attempts < 20, `a write keeps failing: ${failure}`);
      }
      if (this.#stallMonitor.lastStallMs < startMs) this.failuresPerWrite.push(attempts - 1);
      this.latenciesMs.push(performance.now() - startMs);
      await pace.pause();
    }
    this.#agent.destroy();
  }

  /** Sends an idempotent write. Resolves to the error, or to '' if acknowledged. */
  async #write(key: string): Promise<string> {
    const { name, port } = this.#nodes.node(this.#at);
    const user = { name: 'admin', password: this.#nodes.password };
    const body = JSON.stringify([['INSERT OR IGNORE INTO t VALUES (?)', key]]);
    try {
      const options = { user, body, timeoutMs: 20_000 };
      const { status, text } = await sendRequest(this.#agent, port, '/db/execute', options);
      const isDone = status === 200 && !text.includes('"error"');
      return isDone ? '' : `${name}: ${status} ${text.slice(0, 120)}`;
    } catch (error) {
      return `${name}: ${messageOf(error)}`;
    }
  }
}

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

test('during a rolling restart no write needs more than one retry, and none is lost or duplicated', async (context) => {
  const nodes = await prepareBootstrap(3);
  context.after(() => nodes.remove());
  // Prevent spurious elections on a busy machine.
  const args = [...bootstrapOptions(nodes), '--raft.electionMs', String(steadyElectionMs)];
  // These clients have no load balancer.
  args.push('--node.stopNoticeMs', '0');
  const runs = [0, 1, 2].map((at) => nodes.node(at).start(...args));
  for (const run of runs) await run.waitForOutput(/"msg":"serving"/);
  await nodes.responseText(0, '/db/execute', '["CREATE TABLE t (a TEXT PRIMARY KEY)"]');
  const stallMonitor = new StallMonitor();
  context.after(() => stallMonitor.stop());
  const writers = Array.from(
    { length: clientsCount },
    (_, client) => new Writer(nodes, client, stallMonitor),
  );
  context.after(() => {
    for (const writer of writers) writer.stop();
  });
  const writing = Promise.all(writers.map((writer) => writer.run()));
  const waitForWrites = async (): Promise<void> => {
    const before = writers.map(({ latenciesMs }) => latenciesMs.length);
    const progress = eventually('every client has written', async () =>
      writers.every(({ latenciesMs }, at) => latenciesMs.length > (before[at] ?? 0) + 10),
    );
    await Promise.race([writing, Promise.all([progress, pause(pauseMs)])]);
  };
  for (const [at, run] of runs.entries()) {
    await pace.hurry(async () => {
      await waitForWrites();
      assert.equal(await run.stop(), 0);
    });
    const restarted = nodes.node(at).start(...args);
    await restarted.waitForOutput(/"msg":"serving"/);
    // The next stop leaves a quorum only if this node has caught up.
    await eventually(`n${at + 1} is ready`, async () =>
      (await nodes.responseText(at, '/readyz?sync')).includes('[+]sync ok'),
    );
  }
  await pace.hurry(waitForWrites);
  for (const writer of writers) writer.stop();
  await writing;
  const latencies = writers.flatMap(({ latenciesMs }) => latenciesMs).sort((a, b) => a - b);
  const percentile = (fraction: number): string =>
    (latencies[Math.floor(latencies.length * fraction)] ?? 0).toFixed(1);
  const failures = writers.flatMap((writer) => writer.failures);
  context.diagnostic(
    `${latencies.length} writes by ${clientsCount} clients, ${failures.length} sent again; ` +
      `ms: p50 ${percentile(0.5)}, p99 ${percentile(0.99)}, p99.9 ${percentile(0.999)}, longest ${(latencies.at(-1) ?? 0).toFixed(0)}`,
  );
  for (const failure of failures) context.diagnostic(failure);
  // A stopped node refuses connections. A stopping node still responds, with `Connection: close`,
  // and hides the leader change from clients.
  const failureCounts = writers.flatMap(({ failuresPerWrite }) => failuresPerWrite);
  assert.ok(failureCounts.length > 0, 'some writes ran without a machine stall');
  assert.ok(!failureCounts.some((count) => count > 1), failures.join('\n'));
  assert.ok(
    failureCounts.filter((count) => count > 0).length <= 3 * clientsCount,
    failures.join('\n'),
  );
  for (const node of [0, 1, 2]) {
    await eventually(`n${node + 1} has every acknowledged row`, async () => {
      const reply = await nodes.responseText(
        node,
        '/db/query?level=none&q=SELECT%20count(*)%20FROM%20t',
      );
      return reply.includes(`[[${latencies.length}]]`);
    });
  }
});
