// Clients that write numbered rows, retrying with an Idempotency-Key until acknowledged. Each write
// also increments a counter, which gives a second check for lost or duplicate writes.

import type { Nodes } from './nodes.ts';
import { pause } from './nodes.ts';

/** The pause between writes keeps the cluster below saturation. */
const writeIntervalMs = 40;
/** How clients behave. */
export interface ClientBehavior {
  /** The delay before a write is retried. */
  readonly retryMs: number;
  /** Stay with a node until a write fails, instead of rotating on every write. */
  readonly isSticky: boolean;
}

const defaultBehavior: ClientBehavior = { retryMs: 250, isSticky: false };
/** A write that takes longer is reported as a failure. */
const timeoutMs = 180_000;
/** After this many writes, a client does a linearizable read of its counter on any node. */
const readEvery = 25;
const payload = 'x'.repeat(150);

/** Client-side statistics. */
export interface LoadStatistics {
  acknowledged: number;
  /** The number of retried writes, and the most attempts that one needed. */
  retriedWrites: number;
  triesMax: number;
  reads: number;
  readsFailed: number;
  readonly latenciesMs: number[];
  /** Failure counts by error message. */
  readonly refusals: Map<string, number>;
}

/** A running load. */
export class Load {
  readonly statistics: LoadStatistics = {
    acknowledged: 0,
    retriedWrites: 0,
    triesMax: 0,
    reads: 0,
    readsFailed: 0,
    latenciesMs: [],
    refusals: new Map(),
  };
  /** Acknowledged writes of each client. */
  readonly counts: number[];
  readonly #nodes: Nodes;
  readonly #reportFinding: (message: string) => void;
  readonly #behavior: ClientBehavior;
  /** How often each client switched nodes. */
  readonly #nodeSwitches: number[] = [];
  readonly #clientLoops: Promise<void>[];
  #stopped = false;

  private constructor(
    nodes: Nodes,
    clients: number,
    reportFinding: (message: string) => void,
    behavior: ClientBehavior,
  ) {
    this.#nodes = nodes;
    this.#behavior = behavior;
    this.#reportFinding = reportFinding;
    this.counts = Array.from({ length: clients }, () => 0);
    this.#clientLoops = this.counts.map((_, client) => this.#runClient(client));
  }

  /** Creates the tables and starts the clients. */
  static async start(
    nodes: Nodes,
    clients: number,
    reportFinding: (message: string) => void,
    behavior = defaultBehavior,
  ): Promise<Load> {
    const body = JSON.stringify([
      'CREATE TABLE rows (client INTEGER, n INTEGER, payload TEXT)',
      'CREATE TABLE counters (client INTEGER PRIMARY KEY, n INTEGER)',
      ...Array.from({ length: clients }, (_, index) => [
        'INSERT INTO counters VALUES (?, 0)',
        index,
      ]),
    ]);
    const { status, body: output } = await nodes.request(0, '/db/execute?transaction', { body });
    if (status !== 200 || output.includes('"error"')) throw new Error(output.toString());
    return new Load(nodes, clients, reportFinding, behavior);
  }

  /** Waits until every client has completed this many more writes. */
  async waitForWrites(writes: number): Promise<boolean> {
    const targets = this.counts.map((count) => count + writes);
    const deadline = performance.now() + timeoutMs;
    while (this.counts.some((count, client) => count < (targets[client] ?? 0))) {
      if (performance.now() > deadline) return false;
      await pause(100);
    }
    return true;
  }

  /** Starts no further writes and waits for those in flight. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#clientLoops);
  }

  async #runClient(client: number): Promise<void> {
    for (let n = 1; !this.#stopped; n++) {
      if (!(await this.#writeWithRetries(client, n))) return;
      this.counts[client] = n;
      if (n % readEvery === 0) await this.#read(client, n);
      await pause(writeIntervalMs);
    }
  }

  /** Resolves to false if the write was abandoned, which stops its client. */
  async #writeWithRetries(client: number, n: number): Promise<boolean> {
    const { statistics } = this;
    const key = `soak-${client}-${n}`;
    const startMs = performance.now();
    for (let tries = 1; ; tries++) {
      const offset = this.#behavior.isSticky ? (this.#nodeSwitches[client] ?? 0) : n + tries;
      const refusal = await this.#write((client + offset) % this.#voterCount(), client, n, key);
      if (refusal === '') {
        statistics.acknowledged += 1;
        statistics.latenciesMs.push(performance.now() - startMs);
        if (tries > 1) statistics.retriedWrites += 1;
        statistics.triesMax = Math.max(statistics.triesMax, tries);
        return true;
      }
      this.#nodeSwitches[client] = (this.#nodeSwitches[client] ?? 0) + 1;
      statistics.refusals.set(refusal, (statistics.refusals.get(refusal) ?? 0) + 1);
      if (performance.now() - startMs > timeoutMs) {
        this.#reportFinding(
          `a write was not acknowledged for ${timeoutMs / 1000} s; last: ${refusal}`,
        );
        return false;
      }
      await pause(this.#behavior.retryMs);
    }
  }

  #voterCount(): number {
    return Math.min(3, this.#nodes.all.length);
  }

  /** Resolves to '' if acknowledged, or to the error without its variable parts. */
  async #write(index: number, client: number, n: number, key: string): Promise<string> {
    const body = JSON.stringify([
      ['INSERT INTO rows VALUES (?, ?, ?)', client, n, payload],
      ['UPDATE counters SET n = n + 1 WHERE client = ?', client],
    ]);
    const headers = { 'idempotency-key': key };
    try {
      const response = await this.#nodes.request(index, '/db/execute?transaction', {
        body,
        headers,
      });
      const text = response.body.toString();
      if (response.status === 200 && !text.includes('"error"')) return '';
      const code = /"code":"(\w+)"/.exec(text)?.[1] ?? text.slice(0, 80);
      if (code === 'key_reused') this.#reportFinding(`${key}: ${text}`);
      return `${response.status} ${code}`;
    } catch (error) {
      return error instanceof Error && 'code' in error ? String(error.code) : 'no response in time';
    }
  }

  /** Checks that acknowledged writes are visible on any node. */
  async #read(client: number, n: number): Promise<void> {
    const index = (client + n) % this.#voterCount();
    const body = JSON.stringify([['SELECT n FROM counters WHERE client = ?', client]]);
    const path = '/db/query?level=linearizable';
    const response = await this.#nodes.request(index, path, { body }).catch(() => undefined);
    const counter = /\[\[(\d+)\]\]/.exec(response?.body.toString() ?? '')?.[1];
    if (response?.status !== 200 || counter === undefined) {
      this.statistics.readsFailed += 1;
      return;
    }
    this.statistics.reads += 1;
    if (Number(counter) === n) return;
    this.#reportFinding(
      `client ${client} has ${n} acknowledged writes, n${index + 1} read ${counter}`,
    );
  }
}
