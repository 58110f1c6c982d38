// Decides when the foreign keys of one session are checked. The connection cannot switch them or
// commit within an entry, so the checks that SQLite would make then are made here.

import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { columnChangeOf } from '#db/sqlite/alter-column.ts';
import type { SqlError } from '#db/sqlite/connection.ts';
import { foreignKeyMessage } from '#protocol/outcome.ts';
import type { KeyEnforcement } from './foreign-keys.ts';
import type { StatementRunner } from './statement-runner.ts';

/** A write needs another `KeyEnforcement`, which takes a new transaction. */
export const keysConflict = 'keys-conflict';

export const foreignKeyError: SqlError = {
  code: 'SQLITE_CONSTRAINT_FOREIGNKEY',
  message: foreignKeyMessage,
};

export interface KeyCheckerOptions {
  /** PRAGMA foreign_keys at the start; undefined for the cluster's setting. */
  readonly isOn: boolean | undefined;
  readonly enforcement: KeyEnforcement;
  /** The leader has executed the entry, so checks that only it makes are skipped. */
  readonly isReplay: boolean;
  /** Whether the session has tried to change the schema, which may have added a deferred key. */
  readonly isSchemaTouched: () => boolean;
}

/** What to check after one write. */
export interface KeyChecks {
  /** A key may fail the write after SQLite has completed it, so it needs a savepoint. */
  readonly mayFailLate: boolean;
  /** The tables to search for orphans. */
  readonly tables: readonly string[];
  /** Orphans might still get a parent before COMMIT, if their key is deferred. */
  readonly isInTransaction: boolean;
}

/** The foreign keys of one session. Every method may throw MachineError. */
export class KeyChecker {
  /** PRAGMA foreign_keys as the user sees it. */
  isOn: boolean;
  /** The user has set PRAGMA defer_foreign_keys at some time. */
  hasDeferredAll = false;
  readonly #runner: StatementRunner;
  readonly #options: KeyCheckerOptions;

  constructor(runner: StatementRunner, options: KeyCheckerOptions) {
    this.#runner = runner;
    this.#options = options;
    this.isOn = options.isOn ?? runner.keys.enforcedByDefault;
  }

  /** Call it before a write or a schema change runs. */
  plan(parsed: ParsedStatement, isAutocommit: boolean): KeyChecks | typeof keysConflict {
    const tables = this.#tablesToCheck(parsed);
    if (tables === undefined) return keysConflict;
    const changesRows = parsed.access === 'write' || parsed.verb === 'DROP';
    const isCheckedLate = this.#isUnenforced || (isAutocommit && this.#mayDefer);
    // ALTER COLUMN may add a deferred key, and then rewrite the rows.
    const altersColumn = isAutocommit && columnChangeOf(parsed) !== undefined;
    return {
      mayFailLate: (changesRows && isCheckedLate) || altersColumn,
      tables,
      isInTransaction: !isAutocommit,
    };
  }

  /** Call it before a statement runs. A replay never checks: older releases let the actions run. */
  refuseKeyActions(parsed: ParsedStatement): SqlError | undefined {
    const mayRunActions = parsed.verb === 'DROP' || parsed.verb === 'ALTER';
    const isChecked = mayRunActions && this.isOn && !this.#options.isReplay;
    return isChecked ? this.#runner.refuseKeyActions(parsed) : undefined;
  }

  /** Whether a write that ran without enforcement has left a row without its parent. */
  hasOrphans({ tables, isInTransaction }: KeyChecks): boolean | typeof keysConflict {
    const { keys } = this.#runner;
    if (!keys.haveOrphans(tables)) return false;
    const mayBeDeferred = this.hasDeferredAll || keys.hasDeferred;
    return isInTransaction && mayBeDeferred ? keysConflict : true;
  }

  /** Whether a deferred key would fail COMMIT now. */
  isViolated(): boolean {
    return this.#mayDefer && this.#runner.keys.isViolated();
  }

  /**
   * Whether a recorded failure came from the search for orphans. Followers must run such a write
   * and undo it, as the leader did, because it can set `last_insert_rowid()`.
   */
  isOrphanFailure({ code }: SqlError): boolean {
    return this.#isUnenforced && code === foreignKeyError.code;
  }

  /**
   * The tables to search for orphans after a write: none, unless the user's PRAGMA foreign_keys
   * differs from the connection's. Undefined if the write needs another `KeyEnforcement`.
   */
  #tablesToCheck(parsed: ParsedStatement): readonly string[] | undefined {
    const { isReplay, enforcement } = this.#options;
    const isSwitched = this.isOn !== this.#runner.keys.enforced;
    if (!isSwitched || isReplay || !this.#runner.dependsOnKeys(parsed)) return [];
    return enforcement === 'checked' ? this.#runner.keys.tablesToCheck(parsed) : undefined;
  }

  /** The user has turned foreign keys on, but the connection does not enforce them. */
  get #isUnenforced(): boolean {
    return this.isOn && !this.#runner.keys.enforced;
  }

  get #mayDefer(): boolean {
    const { keys } = this.#runner;
    if (!keys.enforced) return false;
    return this.hasDeferredAll || this.#options.isSchemaTouched() || keys.hasDeferred;
  }
}
