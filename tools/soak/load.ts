// Clients that write numbered rows, retrying with an Idempotency-Key until acknowledged. Each write
// also increments a counter, which gives a second check for lost or duplicate writes.

import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { systemErrorCode } from '#base/io/file-system.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { waitUntil, within } from './nodes.ts';

/** The pause between writes keeps the cluster below saturation. */
const writeIntervalMs = 40;
const retryMs = 250;
/** A write that takes longer is reported as a failure. */
const timeoutMs = 180_000;
/** After this many writes, a client does a linearizable read of its counter on any node. */
const readEvery = 25;
/** Each write replaces a value of this size, which fills the logs but not the database. */
const payloadBytes = 500;

/** A running load. */
export class Load {
  /** Of each acknowledged write, from its first attempt. */
  readonly #latenciesMs: number[] = [];
  /** Failure counts by error message. */
  readonly #refusals = new Map<string, number>();
  #reads = 0;
  /** Acknowledged writes of each client. */
  readonly #counts: number[];
  readonly #cluster: Cluster;
  readonly #reportFinding: (message: string) => void;
  readonly #clientLoops: Promise<void>[];
  #stopped = false;

  private constructor(cluster: Cluster, clients: number, reportFinding: (message: string) => void) {
    this.#cluster = cluster;
    this.#reportFinding = reportFinding;
    this.#counts = Array.from({ length: clients }, () => 0);
    this.#clientLoops = this.#counts.map((_, client) => this.#runClient(client));
  }

  /** Creates the tables and starts the clients. */
  static async start(
    cluster: Cluster,
    clients: number,
    reportFinding: (message: string) => void,
  ): Promise<Load> {
    const body = JSON.stringify([
      'CREATE TABLE probe (id INTEGER PRIMARY KEY, payload TEXT)',
      'CREATE TABLE rows (client INTEGER, n INTEGER)',
      'CREATE TABLE counters (client INTEGER PRIMARY KEY, n INTEGER, payload TEXT)',
      ...Array.from({ length: clients }, (_, index) => [
        'INSERT INTO counters VALUES (?, 0, NULL)',
        index,
      ]),
    ]);
    const { status, text: output } = await cluster.request(0, '/db/execute?transaction', {
      ...within(),
      body,
    });
    if (status !== 200 || output.includes('"error"')) throw new Error(output);
    return new Load(cluster, clients, reportFinding);
  }

  /** Waits until every client has completed this many more writes. */
  waitForWrites(writes: number): Promise<void> {
    const targets = this.#counts.map((count) => count + writes);
    return waitUntil('every client writes', () =>
      Promise.resolve(this.#counts.every((count, client) => count >= (targets[client] ?? 0))),
    );
  }

  /** Starts no further writes and waits for those in flight. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#clientLoops);
  }

  /** What is wrong with the database of node `index`. Call this after `stop`. */
  async verify(index: number): Promise<readonly string[]> {
    const rows = await this.#cluster.query(
      index,
      `SELECT c.n, count(r.n), count(DISTINCT r.n), max(r.n) FROM counters AS c
        LEFT JOIN rows AS r USING (client) GROUP BY client ORDER BY client`,
      'none',
    );
    return this.#counts.flatMap((count, client) =>
      rows[client]?.every((found) => found === count)
        ? []
        : `client ${client} has ${count} acknowledged writes, found ${String(rows[client])}`,
    );
  }

  describe(): string {
    const sorted = this.#latenciesMs.toSorted((a, b) => a - b);
    const [median, p99, longest] = [0.5, 0.99, 1].map((share) =>
      sorted[Math.floor((sorted.length - 1) * share)]?.toFixed(0),
    );
    const refusals = [...this.#refusals].map(([message, count]) => `${message} (${count})`);
    return (
      `${sorted.length} writes acknowledged; ms with retries: p50 ${median}, p99 ${p99}, longest ${longest}\n` +
      `retried after: ${refusals.join(', ')}\n${this.#reads} linearizable reads checked\n`
    );
  }

  async #runClient(client: number): Promise<void> {
    for (let n = 1; !this.#stopped; n++) {
      if (!(await this.#writeWithRetries(client, n))) return;
      this.#counts[client] = n;
      if (n % readEvery === 0) await this.#read(client, n);
      await pause(writeIntervalMs);
    }
  }

  /** Resolves to false if the write was abandoned, which stops its client. */
  async #writeWithRetries(client: number, n: number): Promise<boolean> {
    const key = `soak-${client}-${n}`;
    const payload = randomBytes(payloadBytes / 2).toString('hex');
    const body = JSON.stringify([
      ['INSERT INTO rows VALUES (?, ?)', client, n],
      ['UPDATE counters SET n = n + 1, payload = ? WHERE client = ?', payload, client],
    ]);
    const startMs = performance.now();
    for (let tries = 1; ; tries++) {
      const refusal = await this.#write((client + n + tries) % this.#cluster.nodeCount, body, key);
      if (refusal === '') {
        this.#latenciesMs.push(performance.now() - startMs);
        return true;
      }
      this.#refusals.set(refusal, (this.#refusals.get(refusal) ?? 0) + 1);
      if (performance.now() - startMs > timeoutMs) {
        this.#reportFinding(
          `a write was not acknowledged for ${timeoutMs / 1000} s; last: ${refusal}`,
        );
        return false;
      }
      await pause(retryMs);
    }
  }

  /** Resolves to '' if acknowledged, or to the error without its variable parts. */
  async #write(index: number, body: string, key: string): Promise<string> {
    const headers = { 'idempotency-key': key };
    try {
      const response = await this.#cluster.request(index, '/db/execute?transaction', {
        ...within(),
        body,
        headers,
      });
      const { text } = response;
      if (response.status === 200 && !text.includes('"error"')) return '';
      const code = /"code":"(\w+)"/.exec(text)?.[1] ?? text.slice(0, 80);
      if (code === 'key_reused') this.#reportFinding(`${key}: ${text}`);
      return `${response.status} ${code}`;
    } catch (error) {
      const code = systemErrorCode(error) ?? 'ABORT_ERR';
      return code === 'ABORT_ERR' ? 'no response in time' : code;
    }
  }

  /** Checks that acknowledged writes are visible on any node. */
  async #read(client: number, n: number): Promise<void> {
    const index = (client + n) % this.#cluster.nodeCount;
    const body = JSON.stringify([['SELECT n FROM counters WHERE client = ?', client]]);
    const path = '/db/query?level=linearizable';
    const response = await this.#cluster
      .request(index, path, { ...within(), body })
      .catch(() => undefined);
    const counter = /\[\[(\d+)\]\]/.exec(response?.text ?? '')?.[1];
    if (response?.status !== 200 || counter === undefined) return;
    this.#reads += 1;
    if (Number(counter) === n) return;
    this.#reportFinding(
      `client ${client} has ${n} acknowledged writes, n${index + 1} read ${counter}`,
    );
  }
}
