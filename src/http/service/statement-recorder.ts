// Adds what readers and the writer have measured to the statement statistics. Only the API server
// that has a statement executed records it, so a forwarded request counts once.
import { LRUCache } from 'lru-cache';
import type { ErrorCode } from '#errors.ts';
import {
  CostMeter,
  furtherTexts,
  measuredTextsMax,
  type StatementCost,
} from '#protocol/statement-cost.ts';
import {
  otherStatements,
  StatementStatistics,
  statementCharactersMax,
} from '#telemetry/statement-statistics.ts';
import type { AuthorizedSql } from './authorize.ts';
import { redactSql, withoutRecordedError } from './running-requests.ts';

export type RecordedSql = Pick<
  AuthorizedSql,
  'texts' | 'statements' | 'analyzedTexts' | 'access' | 'hasPrepareError'
>;

/** Where statements ran. */
type Executor = 'reader' | 'writer';

/** Bounds the tokenizing for one request. Its further new texts count as `otherStatements`. */
const normalizedCharactersMax = 4 * statementCharactersMax;

const cacheBytesMax = 2 * 1024 * 1024;

/** The request was stopped, so it has no measurements. A write that times out has only waited. */
const stoppedCodes: Readonly<Record<Executor, readonly ErrorCode[]>> = {
  reader: ['timeout', 'killed', 'statement_too_expensive'],
  writer: ['killed', 'statement_too_expensive'],
};

/** Scanned of one text, so that what follows a list of a thousand rows still counts. */
const scannedCharactersMax = 8 * statementCharactersMax;

const parenthesized = (inner: string): string => String.raw`\((?:[^()]${inner})*\)`;
const listItem = String.raw`(?:\?|${parenthesized(`|${parenthesized(`|${parenthesized('')}`)}`)})`;
const cutItem = '(?:,[^…]{0,500})?(?=…)';
const savepointVerb = String.raw`(?:SAVEPOINT|RELEASE|ROLLBACK(?: TRANSACTION)? TO)(?: SAVEPOINT)?\b`;
const savepointName = /(?:(?:"[^"]*")+|(?:`[^`]*`)+|\[[^[\]]*\]|[^ ;]+)/.source;

/** What ORMs vary between calls of one statement, and what replaces it, in this order. */
const variations: readonly (readonly [RegExp, string])[] = [
  [/(?<![\w$"`[])(?:\?\d+|[:@$]\w+)/g, '?'],
  [/(?<=[(,=] ?)(?:(?:NULL|TRUE|FALSE)\b|-\?)/gi, '?'],
  [
    new RegExp(
      String.raw`\b((?:VALUES ?|IN ?\( ?)${listItem})(?: ?, ?${listItem})*(?:${cutItem})?`,
      'gi',
    ),
    '$1',
  ],
  [/ (OR|UNION ALL) (.{1,200}?)(?= (?:OR|UNION|ORDER|LIMIT)\b|[);]|$)(?<=[ (]\2 \1 \2)/gi, ''],
  [/( WHEN .{1,200}?)\1+/gi, '$1'],
  [new RegExp(`((?:^|; ?)${savepointVerb}) ?${savepointName}| ?;$`, 'gi'), '$1'],
];

/** A slice would keep the whole request in memory. */
const copyOf = (text: string): string => Buffer.from(text).toString();

/** Redacts a text, and gives the calls of one statement the same form. */
const normalize = (text: string, hidesDoubleQuoted: boolean): string => {
  const line = variations.reduce(
    (result, [pattern, replacement]) => result.replace(pattern, replacement),
    redactSql(withoutRecordedError(text), hidesDoubleQuoted, scannedCharactersMax),
  );
  const isLong = line.length > statementCharactersMax;
  return copyOf(isLong ? `${line.slice(0, statementCharactersMax)}…` : line);
};

export class StatementRecorder {
  readonly statistics = new StatementStatistics();
  readonly #doubleQuotedStrings: boolean;
  readonly #normalized = new LRUCache<string, string>({
    maxSize: cacheBytesMax,
    sizeCalculation: (normalized, text) => 128 + 2 * (normalized.length + text.length),
  });

  /** @param doubleQuotedStrings the setting `compat.doubleQuotedStrings` */
  constructor(doubleQuotedStrings: boolean) {
    this.#doubleQuotedStrings = doubleQuotedStrings;
  }

  record(
    user: string,
    sql: RecordedSql,
    executor: Executor,
    costs: readonly StatementCost[] = [],
  ): void {
    // In the queries and data changes that it could prepare, the authorizer has given every string
    // single quotes. Elsewhere, "text" may be meant as one.
    const hidesDoubleQuoted =
      sql.hasPrepareError || (sql.access === 'schema' && this.#doubleQuotedStrings);
    const texts = sql.hasPrepareError ? sql.analyzedTexts : sql.texts;
    const costliestFirst =
      costs.length > 1 ? costs.toSorted((left, right) => right.totalMs - left.totalMs) : costs;
    let charactersLeft = normalizedCharactersMax;
    for (const cost of costliestFirst) {
      // One more character shows that the text is truncated.
      const text = texts[cost.text]?.slice(0, scannedCharactersMax + 1) ?? '';
      let normalized = hidesDoubleQuoted ? undefined : this.#normalized.get(text);
      if (normalized === undefined && charactersLeft > 0) {
        charactersLeft -= Math.min(text.length, statementCharactersMax);
        normalized = normalize(text, hidesDoubleQuoted);
        if (!hidesDoubleQuoted) this.#normalized.set(copyOf(text), normalized);
      }
      const writerMs = executor === 'writer' ? cost.totalMs : 0;
      this.statistics.add(user, normalized || otherStatements, cost, writerMs);
    }
  }

  /**
   * Records a request that was refused, if it may have run. Which statement was running is not
   * known, so all count as failed, and share the time.
   *
   * @param startedMs `running.elapsedMs` when it was sent to the executor
   */
  recordRefusal(
    running: { readonly caller: { readonly user: string }; readonly elapsedMs: number },
    sql: RecordedSql,
    executor: Executor,
    { code }: { readonly code: ErrorCode },
    startedMs: number,
  ): void {
    if (!stoppedCodes[executor].includes(code)) return;
    const shareMs = (running.elapsedMs - startedMs) / sql.statements.length;
    let clockMs = 0;
    const meter = new CostMeter(() => clockMs);
    for (const { text } of sql.statements) {
      meter.start(text < measuredTextsMax ? text : furtherTexts).errors += 1;
      clockMs += shareMs;
    }
    meter.pause();
    this.record(running.caller.user, sql, executor, meter.costs);
  }

  /** A VACUUM does its work after its request, which has counted the call. */
  recordVacuum(user: string, totalMs: number): void {
    const cost = { calls: 0, errors: 0, rows: 0, totalMs, longestMs: totalMs };
    this.statistics.add(user, 'VACUUM', cost, totalMs);
  }
}
