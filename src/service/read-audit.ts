// Audits the reads of users with the rule `audit_reads`.
//
// A statement is recorded by the API server that authorizes it. Only the authorizer knows which
// tables it reaches, and whether its "text" is a name, or a value that must be left out.

import { foldCase } from '#db/sql/names.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import { type AuditEvent, EventAggregator } from '#security/audit/audit-event.ts';
import { credentialIdOf } from '#security/auth/principal.ts';
import type { Caller } from './caller.ts';
import { redactSql, withoutRecordedError } from './running-requests.ts';

const sqlCharactersMax = 1000;
/** Bounds the tokenizing for one request. Its further texts share one event, without SQL. */
const textsPerRequestMax = 100;
/** Bounds the memory for counting repeats. */
const distinctReadsMax = 1000;
const flushIntervalMs = 1000;

/** Any user can name many of these, as pragmas or as aliases. */
const builtInName = /^(?:pragma_|sqlite_(?!(?:master|sequence|stat[14])$))/i;

/**
 * The audit log cuts a long list. So real tables come first, and each only once, however it is
 * spelled.
 */
const listOf = (tables: readonly string[]): string => {
  const byName = new Map(tables.map((name) => [foldCase(name), name]));
  const isBuiltIn = (name: string): number => Number(builtInName.test(name));
  return [...byName.values()].sort((a, b) => isBuiltIn(a) - isBuiltIn(b)).join();
};

export class ReadAudit {
  readonly #aggregator: EventAggregator;
  /** Starts with the first event, because most clusters audit no reads. */
  #timer: NodeJS.Timeout | undefined;

  /** @param record sends an event to the node, which counts those that it drops */
  constructor(record: (event: AuditEvent) => unknown, nowMs: () => number) {
    this.#aggregator = new EventAggregator(nowMs, record, distinctReadsMax);
  }

  /**
   * Records the texts that read a table or return rows. That includes writes, because one that is
   * rolled back reveals data too, and reaches no other log.
   *
   * @param results the authorizer's result for each text
   * @param doubleQuotedStrings whether `"text"` may be a string in this request
   */
  recordStatements(
    caller: Caller,
    texts: readonly string[],
    results: readonly AuthorizationResult[],
    doubleQuotedStrings = true,
  ): void {
    const reading = results.flatMap((result, at) =>
      result.kind === 'allowed' && (result.returnsRows || result.reads.length > 0)
        ? { result, text: result.instead ?? texts[at] ?? '' }
        : [],
    );
    for (const { result, text } of reading.slice(0, textsPerRequestMax)) {
      // The authorizer gives every string single quotes, except in some changes of the schema.
      const hidesDoubleQuoted = doubleQuotedStrings && result.access === 'schema';
      const sql = redactSql(withoutRecordedError(text), hidesDoubleQuoted, sqlCharactersMax);
      this.#record(caller, result.reads, { sql });
    }
    const further = reading.slice(textsPerRequestMax);
    if (further.length === 0) return;
    const tables = further.flatMap(({ result }) => result.reads);
    this.#record(caller, tables, { detail: `the SQL of ${further.length} statements was dropped` });
  }

  /** Records a subscription to the changes of these tables, or of all if there are none. */
  recordSubscription(caller: Caller, tables: readonly string[]): void {
    this.#record(caller, tables.length === 0 ? ['*'] : tables, { action: 'GET /db/changes' });
  }

  /** Writes the counts of repeats. */
  close(): void {
    clearInterval(this.#timer);
    this.#aggregator.flush(true);
  }

  #record(
    caller: Caller,
    tables: readonly string[],
    description: Pick<AuditEvent, 'sql' | 'action' | 'detail'>,
  ): void {
    const { user, address, requestId } = caller;
    const token = credentialIdOf(caller);
    const read = {
      user,
      ...(token !== '' && { token }),
      address,
      tables: listOf(tables),
      ...description,
    };
    this.#timer ??= setInterval(() => this.#aggregator.flush(), flushIntervalMs).unref();
    this.#aggregator.add(JSON.stringify(read), { event: 'read', requestId, ...read });
  }
}
