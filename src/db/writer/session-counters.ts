// Follows whether last_insert_rowid() and changes() still mean what their caller expects. Before a
// request runs, counter-calls.ts assumes that each statement succeeds. After one has failed, the
// connection may have no rowid, or that of a row that was undone, which the next row will get.
//
// Only the leader asks. It records its refusal, so the counters themselves stay as in old logs.

import { atOnce } from '#base/sliced.ts';
import { carriedIn, findUnsetCounter, type Written, writtenAfter } from '#db/sql/counter-calls.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import type { SqlError } from '#db/sqlite/connection.ts';
import type { ConnectionCounters } from '#db/sqlite/connection-counters.ts';
import type { SingleStatement } from './parsed-command.ts';
import type { StatementOutcome } from './statement-runner.ts';

export class SessionCounters {
  /** Of the last INSERT that is still stored. The session restores it when it rolls back. */
  storedRowid: bigint | undefined;
  readonly #connection: ConnectionCounters;
  #hasSetChanges = false;
  /** A statement has failed since the last row was inserted. */
  #isInDoubt = false;

  constructor(connection: ConnectionCounters) {
    this.#connection = connection;
  }

  /** Call it after each statement that is not a read of its own. */
  note(parsed: ParsedStatement | undefined, { code, lastInsertId }: StatementOutcome): void {
    if (code !== '') this.#isInDoubt = true;
    if (parsed?.access !== 'write') return;
    this.#hasSetChanges ||= code === '' || code.startsWith('SQLITE_CONSTRAINT');
    if (code !== '' || writtenAfter('none', parsed.verb) !== 'insert') return;
    if (lastInsertId === 0n) this.storedRowid ??= 0n;
    else [this.storedRowid, this.#isInDoubt] = [lastInsertId, false];
  }

  /** Why a statement must not run now, if it must not. */
  refuse({ cached, parsed }: SingleStatement): SqlError | undefined {
    if (!this.#isInDoubt || !cached.callsCounters || parsed === undefined) return undefined;
    const unset = atOnce(findUnsetCounter([parsed.text], this.#writtenFor(parsed)));
    return (
      unset && { code: 'SQLITE_AUTH', message: `an earlier statement failed; ${unset.message}` }
    );
  }

  #writtenFor({ text }: ParsedStatement): Written {
    const carried = carriedIn(text);
    const { rowid } = this.#connection.read();
    // A stream's own rowid applies while the connection has none.
    if (rowid === this.storedRowid || (rowid === 0n && carried === 'insert')) return 'insert';
    return this.#hasSetChanges || carried !== 'none' ? 'change' : 'none';
  }
}
