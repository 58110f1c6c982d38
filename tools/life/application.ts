// The application of the life test. It inserts rows with ascending IDs through all voters, and
// knows which of them the database must have.
import { setTimeout as pause } from 'node:timers/promises';
import { eventually } from '#test/harness/wait.ts';
import type { Site } from './site.ts';

const writeIntervalMs = 1000;

export interface AcknowledgedWrite {
  readonly id: number;
  /** Of its log entry. */
  readonly index: number;
}

export class Application {
  readonly #site: Site;
  /** A row that is not listed must not exist. */
  readonly #rows = new Map<number, 'promised' | 'possible'>();
  #lastId = 0;
  #acknowledged: AcknowledgedWrite = { id: 0, index: 0 };
  #writing: { readonly stop: AbortController; readonly done: Promise<void> } | undefined;

  constructor(site: Site) {
    this.#site = site;
  }

  /** Runs a statement that may be repeated, and returns the index of its log entry. */
  execute(sql: string): Promise<number> {
    const { client, renewer } = this.#site;
    return eventually(`the cluster accepts ${sql}`, () => client.execute(renewer, sql));
  }

  /** Does nothing if it is already writing. */
  start(): void {
    const stop = new AbortController();
    this.#writing ??= { stop, done: this.#write(stop.signal) };
  }

  /** Waits for the write in flight, and returns the last one that was acknowledged. */
  async stop(): Promise<AcknowledgedWrite> {
    this.#writing?.stop.abort();
    await this.#writing?.done;
    this.#writing = undefined;
    return this.#acknowledged;
  }

  /** Waits for a write that is sent after this call. */
  nextWrite(): Promise<AcknowledgedWrite> {
    const sentId = this.#lastId;
    return eventually('a write is acknowledged', async () => {
      for (const voter of this.#site.voters) voter.requireNoExit();
      return this.#acknowledged.id > sentId && this.#acknowledged;
    });
  }

  /** For a procedure that promises to keep only the writes up to this one. */
  acceptLossAfter(kept: AcknowledgedWrite): void {
    for (const id of this.#rows.keys()) if (id > kept.id) this.#rows.set(id, 'possible');
  }

  /** Once a client has seen whether a doubtful write is there, that must not change. */
  settle(ids: readonly number[], through: AcknowledgedWrite): void {
    const present = new Set(ids);
    for (const [id, state] of this.#rows) {
      if (id > through.id || state === 'promised') continue;
      if (present.has(id)) this.#rows.set(id, 'promised');
      else this.#rows.delete(id);
    }
  }

  /** What is wrong with a database that has these rows, as far as `through`. */
  findFault(ids: readonly number[], through: AcknowledgedWrite): string | undefined {
    const present = new Set(ids);
    const promised = [...this.#rows.keys()].filter(
      (id) => id <= through.id && this.#rows.get(id) === 'promised',
    );
    const missing = promised.filter((id) => !present.has(id));
    const foreign = ids.filter((id) => !this.#rows.has(id));
    if (missing.length + foreign.length === 0) return undefined;
    return `lacks ${missing.length} of ${promised.length} acknowledged rows, and has ${foreign.length} of another history`;
  }

  async #write(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const running = this.#site.voters.filter(({ isStarted }) => isStarted);
      const id = ++this.#lastId;
      const voter = running[id % running.length];
      this.#rows.set(id, 'possible');
      const index =
        voter && (await this.#site.client.execute(voter, `INSERT INTO t VALUES (${id})`));
      if (index !== undefined) {
        this.#rows.set(id, 'promised');
        this.#acknowledged = { id, index };
      }
      await pause(writeIntervalMs);
    }
  }
}
