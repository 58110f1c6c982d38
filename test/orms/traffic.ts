// Runs clients/traffic.mjs, and compares what its calls were told with what the database has.
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { clients } from './install.ts';

/** Nothing is unique but the ID, so a doubled write is stored. `drawn` differs in each attempt. */
export const createEntriesSql = `CREATE TABLE Entry (id INTEGER PRIMARY KEY AUTOINCREMENT,
  call TEXT NOT NULL, drawn INTEGER NOT NULL DEFAULT (random() % 1000000000))`;
export const selectEntriesSql = 'SELECT call, id, drawn FROM Entry ORDER BY id';

/** A call that has ended, with either `rows` or `code` and `error`. */
export interface EndedCall {
  readonly call: string;
  readonly orm: string;
  readonly way: 'statement' | 'batch' | 'transaction';
  readonly ms: number;
  readonly rows?: readonly (readonly [id: number, drawn: number])[];
  readonly code?: string;
  readonly error?: string;
}

export interface TrafficOptions {
  readonly orms: readonly ('drizzle' | 'kysely' | 'prisma')[];
  readonly urls: readonly string[];
  readonly token: string;
  /** The path of the CA certificate. */
  readonly ca: string;
  /** The mean pause of each loop between its calls. */
  readonly pauseMs: number;
  /** The checkout of another release, whose client then makes half of the calls. */
  readonly otherCheckout?: string | undefined;
}

export class Traffic {
  readonly calls: EndedCall[] = [];
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #closed: Promise<unknown>;
  readonly #loopCount: number;

  /** The clients must be installed, and the table must exist. */
  constructor({ orms, urls, token, ca, pauseMs, otherCheckout }: TrafficOptions) {
    const env = { DATABASE_URLS: urls.join(), DATABASE_TOKEN: token, DATABASE_CA: ca };
    const checkouts = [join(clients, '../../..'), otherCheckout ?? []].flat();
    this.#child = spawn(process.execPath, [join(clients, 'traffic.mjs'), ...orms], {
      stdio: ['pipe', 'pipe', 'inherit'],
      env: { ...env, PAUSE_MS: String(pauseMs), CHECKOUTS: JSON.stringify(checkouts) },
    });
    this.#closed = once(this.#child, 'close');
    this.#loopCount = 3 * orms.length;
    createInterface(this.#child.stdout).on('line', (line) => this.calls.push(JSON.parse(line)));
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  /** Returns a condition: each loop has begun a call after this moment, and that has succeeded. */
  progress(): () => Promise<boolean> {
    const { length } = this.calls;
    return async () => {
      if (this.#child.exitCode !== null) throw new Error('the application has exited');
      const loops = Map.groupBy(this.calls.slice(length), ({ orm, way }) => `${orm} ${way}`);
      const served = [...loops.values()].filter((calls) => calls.slice(1).some(({ rows }) => rows));
      return served.length === this.#loopCount;
    };
  }

  /** Lets the calls in progress end, and waits until the application exits by itself. */
  async stop(): Promise<void> {
    this.#child.stdin.end();
    await this.#closed;
  }

  kill(): void {
    this.#child.kill('SIGKILL');
  }

  /** What is lost, doubled or misreported, given the rows of `selectEntriesSql` after `stop`. */
  faultsIn(entries: readonly (readonly unknown[])[]): readonly string[] {
    const byCall = Map.groupBy(entries, ([call]) => call);
    return this.calls.flatMap((ended) => {
      const stored = (byCall.get(ended.call) ?? []).map(([, ...row]) => row);
      return isTrue(ended, stored) ? [] : [JSON.stringify({ ...ended, stored })];
    });
  }

  /** The calls by way and outcome, and the longest wait. */
  describe(): string {
    const groups = Map.groupBy(this.calls, ({ way, code = 'ok' }) => `${way} ${code}`);
    const counts = [...groups].map(([name, { length }]) => `${name}: ${length}`).sort();
    const longestMs = this.calls.reduce((most, { ms }) => Math.max(most, ms), 0);
    return `${counts.join(', ')}; the longest call took ${longestMs} ms`;
  }
}

const isTrue = ({ way, rows, code }: EndedCall, stored: readonly unknown[]): boolean => {
  const isWhole = stored.length === (way === 'statement' ? 1 : 2);
  if (rows !== undefined) return isWhole && JSON.stringify(rows) === JSON.stringify(stored);
  if (code === 'RESULT_LOST') return isWhole;
  return stored.length === 0 || (code === 'OUTCOME_UNKNOWN' && isWhole);
};
