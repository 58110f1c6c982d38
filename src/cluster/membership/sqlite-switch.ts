// Decides when the leader switches the cluster to a newer SQLite: once every member is connected
// and has it, and the database is intact by its rules. The state machine applies the entry.

import { CodedError } from '#base/errors.ts';
import type { LeaderTask, LeaderTasks } from '#replication/leader-tasks.ts';

/** Each attempt reads the whole database. */
const retry = { firstMs: 5000, maxMs: 3_600_000 };
const timeoutMs = 6 * 3_600_000;

export interface SqliteSwitchOptions {
  /** The newest version of this release. */
  readonly newest: string;
  /** The version that this node's database names. */
  readonly current: () => string;
  /** Whether this node is the leader, and accepts writes. */
  readonly mayPropose: () => boolean;
  /** The names of all members but this node, including read replicas. */
  readonly otherMembers: () => readonly string[];
  /** The versions that a member has. Empty if it is not connected. */
  readonly versionsOf: (name: string) => readonly string[];
  /** The tables that do not pass `integrity_check` with a version. */
  readonly findDamage: (version: string, signal: AbortSignal) => Promise<readonly string[]>;
  /** Resolves when the entry is applied here. */
  readonly propose: (version: string) => Promise<void>;
  readonly tasks: Pick<LeaderTasks, 'add'>;
}

/** The members that keep the cluster from switching. */
export const awaitedMembers = ({
  otherMembers,
  versionsOf,
  newest,
}: Pick<SqliteSwitchOptions, 'otherMembers' | 'versionsOf' | 'newest'>): readonly string[] =>
  otherMembers().filter((name) => !versionsOf(name).includes(newest));

export class SqliteSwitch {
  readonly #options: SqliteSwitchOptions;
  readonly #task: LeaderTask;

  constructor(options: SqliteSwitchOptions) {
    this.#options = options;
    this.#task = options.tasks.add({
      mayRun: () => this.#isPending && options.mayPropose(),
      isReady: () => this.#awaited.length === 0,
      run: (signal) => this.#run(signal),
      retry,
      timeoutMs,
      failure: `the cluster cannot switch to SQLite ${options.newest}`,
    });
  }

  /** `store.sqlite3.switch` of `/status`. Only a leader has a `last_failure`. */
  status() {
    if (!this.#isPending) return null;
    const { newest } = this.#options;
    return { to: newest, waits_for: this.#awaited, last_failure: this.#task.lastFailure };
  }

  get #isPending(): boolean {
    return this.#options.current() !== this.#options.newest;
  }

  get #awaited(): readonly string[] {
    return awaitedMembers(this.#options);
  }

  async #run(signal: AbortSignal): Promise<number> {
    const { newest, findDamage, propose } = this.#options;
    const damaged = await findDamage(newest, signal);
    if (damaged.length > 0) {
      throw new CodedError('safety_check', `it finds damage in ${damaged.slice(0, 5).join(', ')}`, {
        hint: 'See "If the version of SQLite changes" in docs/guides/upgrading.md.',
      });
    }
    // A member may have joined, left or gone back to the previous release during the check.
    if (!signal.aborted && this.#awaited.length === 0) await propose(newest);
    return retry.firstMs;
  }
}
