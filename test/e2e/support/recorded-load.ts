// Concurrent clients that read and write registers and lists on all nodes, and record a history for
// the simulator's linearizability checker.
//
// Every write also inserts its ID in the same transaction, so its outcome can be determined even if
// the response was lost.
import assert from 'node:assert/strict';
import type { Cluster } from '#test/harness/cluster.ts';
import type { HttpResponse } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { isLinearizable, type Operation } from '#test/sim/linearizability.ts';
import { type Input, modelFor } from '#test/sim/workload.ts';
import { ClientPace } from './client-pace.ts';

const keys = ['register-1', 'register-2', 'list-1', 'list-2'] as const;

/** Longer than every server timeout. */
const responseMsMax = 30_000;
/** The pause between operations keeps the history small enough to check quickly. */
const pauseMs = 15;

interface WriteRecord {
  readonly id: string;
  readonly outcome: 'acknowledged' | 'refused' | 'unknown';
}

interface HistoryRecord {
  readonly key: string;
  readonly operation: Operation<Input, string>;
  /** Writes only. */
  readonly id: string | undefined;
}

/** Counters for test diagnostics. */
export interface LoadCounts {
  acknowledged: number;
  read: number;
  refused: number;
  unknown: number;
}

/** A running load. */
export class RecordedLoad {
  readonly counts: LoadCounts = { acknowledged: 0, read: 0, refused: 0, unknown: 0 };
  readonly #cluster: Cluster;
  readonly #history: HistoryRecord[] = [];
  readonly #writes: WriteRecord[] = [];
  readonly #pace = new ClientPace(pauseMs);
  readonly #clients: Promise<void>[];
  #clock = 0;
  #ids = 0;
  #running = true;

  private constructor(cluster: Cluster, clientsPerNode: number) {
    this.#cluster = cluster;
    const clients = Array.from({ length: clientsPerNode * cluster.nodeCount }, (_, at) => at);
    this.#clients = clients.map((at) => this.#runClient(at % cluster.nodeCount));
  }

  /** Creates the tables and starts the same number of clients on every node. */
  static async start(cluster: Cluster, clientsPerNode: number): Promise<RecordedLoad> {
    await cluster.execute(0, [
      'CREATE TABLE cells (k TEXT PRIMARY KEY, v TEXT NOT NULL)',
      'CREATE TABLE done (id TEXT NOT NULL)',
      ...keys.map((key) => ['INSERT INTO cells VALUES (?, ?)', key, '']),
    ]);
    return new RecordedLoad(cluster, clientsPerNode);
  }

  /** Waits until this many more writes and reads have completed. */
  async waitForProgress(phase: string, count: number): Promise<void> {
    const { acknowledged, read } = this.counts;
    const isDone = async (): Promise<boolean> =>
      this.counts.acknowledged >= acknowledged + count && this.counts.read >= read + count;
    await this.#pace.hurry(() => eventually(`operations complete while ${phase}`, isDone));
  }

  /** Starts no further operations and waits for those in flight. */
  async stop(): Promise<void> {
    this.#running = false;
    await Promise.all(this.#clients);
  }

  /** Stops the clients and asserts that the history is linearizable. */
  async verify(): Promise<void> {
    await this.stop();
    const appliedIds = await this.#readAppliedIds();
    const applied = new Set(appliedIds);
    assert.equal(applied.size, appliedIds.length, 'no write took effect twice');
    const ids = (outcome: WriteRecord['outcome']): readonly string[] =>
      this.#writes.filter((record) => record.outcome === outcome).map(({ id }) => id);
    const lost = ids('acknowledged').filter((id) => !applied.has(id));
    const refusedButApplied = ids('refused').filter((id) => applied.has(id));
    assert.deepEqual({ lost, refusedButApplied }, { lost: [], refusedButApplied: [] });
    for (const key of keys) {
      const history = this.#historyOf(key, applied);
      assert.ok(isLinearizable(modelFor(history), history), `${key} is not linearizable`);
    }
  }

  /** The applied writes, in order. */
  async #readAppliedIds(): Promise<readonly string[]> {
    const rows = await this.#cluster.query(0, 'SELECT id FROM done ORDER BY rowid', 'linearizable');
    return rows.map(([id]) => String(id));
  }

  #historyOf(key: string, applied: ReadonlySet<string>): Operation<Input, string>[] {
    const end = this.#clock + 1;
    return this.#history
      .filter((record) => record.key === key)
      .flatMap(({ operation, id }) => {
        if (operation.returned !== undefined || id === undefined) return [operation];
        // The outcome was unknown. By now the write has been applied or never will be.
        return applied.has(id) ? [{ ...operation, returned: { at: end, output: undefined } }] : [];
      });
  }

  async #runClient(at: number): Promise<void> {
    while (this.#running) {
      const key = keys[Math.floor(Math.random() * keys.length)] ?? keys[0];
      if (Math.random() < 0.5) await this.#read(at, key);
      else await this.#write(at, key);
      await this.#pace.pause();
    }
  }

  async #read(at: number, key: string): Promise<void> {
    const calledAt = ++this.#clock;
    const body = JSON.stringify([['SELECT v FROM cells WHERE k = ?', key]]);
    const response = await this.#request(at, '/db/query?level=linearizable', body);
    const output = valueIn(response);
    // A read without a response does not constrain the history.
    if (output === undefined) return;
    this.counts.read += 1;
    const returned = { at: ++this.#clock, output };
    const operation = { input: { kind: 'read', value: '' }, calledAt, returned } as const;
    this.#history.push({ key, id: undefined, operation });
  }

  async #write(at: number, key: string): Promise<void> {
    const value = String(++this.#ids);
    const id = `w${value}`;
    const kind = key.startsWith('list') ? 'append' : 'write';
    const calledAt = ++this.#clock;
    const change =
      kind === 'append'
        ? ['UPDATE cells SET v = v || ? WHERE k = ?', `,${value}`, key]
        : ['UPDATE cells SET v = ? WHERE k = ?', value, key];
    const body = JSON.stringify([change, ['INSERT INTO done (id) VALUES (?)', id]]);
    const response = await this.#request(at, '/db/execute?transaction', body);
    const outcome = outcomeOf(response);
    this.counts[outcome] += 1;
    this.#writes.push({ id, outcome });
    if (outcome === 'refused') return;
    const returned = outcome === 'unknown' ? undefined : { at: ++this.#clock, output: '' };
    this.#history.push({ key, id, operation: { input: { kind, value }, calledAt, returned } });
  }

  async #request(
    at: number,
    path: string,
    body: string,
  ): Promise<HttpResponse | 'not-sent' | undefined> {
    try {
      return await this.#cluster.request(at, path, { body, timeoutMs: responseMsMax });
    } catch (error) {
      const code = error instanceof Error && 'code' in error ? error.code : undefined;
      return code === 'ECONNREFUSED' ? 'not-sent' : undefined;
    }
  }
}

const outcomeOf = (response: HttpResponse | 'not-sent' | undefined): WriteRecord['outcome'] => {
  if (response === undefined) return 'unknown';
  if (response === 'not-sent' || response.text.includes('"applied":"no"')) return 'refused';
  return response.status === 200 && !response.text.includes('"error"') ? 'acknowledged' : 'unknown';
};

const valueIn = (response: HttpResponse | 'not-sent' | undefined): string | undefined => {
  if (response === undefined || response === 'not-sent' || response.status !== 200)
    return undefined;
  const body = response.json as { readonly results?: { readonly values?: unknown[][] }[] };
  const value = body.results?.[0]?.values?.[0]?.[0];
  return typeof value === 'string' ? value : undefined;
};
