// Adds what readers and the writer have measured to the statement statistics. Only the API server
// that has a statement executed records it, so a forwarded request counts once.
import { LRUCache } from 'lru-cache';
import type { CodedError, Condition, ErrorCode } from '#base/errors.ts';
import {
  otherStatements,
  StatementStatistics,
  statementCharactersMax,
} from '#base/telemetry/statement-statistics.ts';
import { tokensOf } from '#db/sql/tokenizer.ts';
import {
  CostMeter,
  furtherTexts,
  measuredTextsMax,
  type StatementCost,
} from '#protocol/statement-cost.ts';
import type { AuthorizedSql } from './authorize.ts';
import { isUnauthorizedSql } from './caller.ts';
import type { DataRequest, RequestOptions } from './data-request.ts';
import { redactSql, shownCharactersMax, withoutRecordedError } from './running-requests.ts';
import { type FailureCode, StatementCounts } from './statement-counts.ts';

export type RecordedSql = Pick<
  AuthorizedSql,
  'texts' | 'statements' | 'analyzedTexts' | 'access' | 'hasPrepareError' | 'doubleQuotedStrings'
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
  // SQLite takes this name for a string, whatever the settings.
  [/(?<=\bDEFAULT ?)(?:"[^"]*(?:"|$))+/gi, '?'],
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

/** Which double-quoted tokens are replaced, because they may be values. */
type HiddenQuotes = 'none' | 'all' | 'misquoted';

/** Matches the two words before a name that cannot be a value. */
const precedesName = /(?:\.|\b(?:(?<!DISTINCT )FROM|JOIN|INTO|UPDATE|TABLE|SET|AS))$/i;

/** Replaces each double-quoted token that stands where SQL allows a value. */
const withoutMisquotedValues = (line: string): string => {
  const tokens = tokensOf(line);
  const words = tokens.map(({ start, end }) => line.slice(start, end));
  let isInColumnList = false;
  const parts = words.map((word, at) => {
    const gap = line.slice(tokens[at - 1]?.end ?? 0, tokens[at]?.start);
    if (word === '(' && words[at - 2]?.toUpperCase() === 'INTO') isInColumnList = true;
    else if (word === ')' || /^(?:SELECT|VALUES)$/i.test(word)) isInColumnList = false;
    if (!word.startsWith('"') || isInColumnList || words[at + 1] === '.') return gap + word;
    return gap + (precedesName.test(`${words[at - 2]} ${words[at - 1]}`) ? word : '?');
  });
  return parts.join('');
};

/**
 * After an unescaped quote, as in `'O'Brien'`, values stand outside the strings. Any string may be
 * the broken one, so such a text ends at its first.
 */
const withoutStrayQuotes = (text: string): string => {
  const strings = tokensOf(text).filter(({ start }) => text[start] === "'");
  const isBroken = strings.some(({ kind, end }) =>
    kind === 'string' ? /\w/.test(text[end] ?? '') : text.length <= scannedCharactersMax,
  );
  return isBroken ? `${text.slice(0, strings[0]?.start)}?…` : text;
};

const redact = (text: string, hidden: HiddenQuotes): string => {
  const sql = withoutRecordedError(text);
  const shown = hidden === 'none' ? sql : withoutStrayQuotes(sql);
  const line = redactSql(shown, hidden === 'all', scannedCharactersMax);
  return hidden === 'misquoted' ? withoutMisquotedValues(line) : line;
};

/** Redacts a text, and gives the calls of one statement the same form. */
const normalize = (text: string, hidden: HiddenQuotes): string => {
  const line = variations.reduce(
    (result, [pattern, replacement]) => result.replace(pattern, replacement),
    redact(text, hidden),
  );
  const isLong = line.length > statementCharactersMax;
  return copyOf(isLong ? `${line.slice(0, statementCharactersMax)}…` : line);
};

/** Keeps one character beyond the limit, so that later code can tell that the text was cut. */
const scannedText = (sql: RecordedSql, text: number): string =>
  (sql.hasPrepareError ? sql.analyzedTexts : sql.texts)[text]?.slice(0, scannedCharactersMax + 1) ??
  '';

/** The costs of statements that have all failed, and share this time. */
const failedCosts = ({ statements }: RecordedSql, totalMs: number): readonly StatementCost[] => {
  let clockMs = 0;
  const meter = new CostMeter(() => clockMs);
  for (const { text } of statements) {
    meter.start(text < measuredTextsMax ? text : furtherTexts).errors += 1;
    clockMs += totalMs / statements.length;
  }
  meter.pause();
  return meter.costs;
};

export class StatementRecorder {
  readonly counts = new StatementCounts();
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
    for (const cost of costs) this.counts.addRuns(cost);
    this.#addCosts(user, sql, executor, costs);
  }

  /** The last statement of a request, truncated and without values. */
  describeLast(sql: RecordedSql): string {
    const text = scannedText(sql, sql.statements.at(-1)?.text ?? 0);
    const hidden = this.#hiddenQuotesOf(sql);
    const line = this.#cached(text, hidden) ?? this.#normalize(text, hidden);
    return line.length > shownCharactersMax ? `${line.slice(0, shownCharactersMax)}…` : line;
  }

  /**
   * Records a request that has failed as a whole. Call it only on the node that has the client,
   * which also sees the failures that never reach the leader.
   */
  recordFailure(
    user: string,
    request: DataRequest,
    options: RequestOptions,
    error: CodedError,
  ): void {
    const { code } = error;
    // A ROLLBACK follows a failure that was counted, and the other steps are not statements.
    if (!('texts' in request)) {
      if (request.kind === 'transaction-commit')
        this.recordCommitFailure(error.details.condition, code);
      else if (request.kind === 'transaction-open' || request.kind === 'read-begin')
        this.counts.addFailed(code);
      return;
    }
    const { texts, statements } = request;
    this.counts.addFailed(code, statements.length);
    if (!isUnauthorizedSql(code)) return;
    const { doubleQuotedStrings } = options;
    // Nothing ran, so nothing else has bounded the time that a long request would take here.
    const first = statements.slice(0, measuredTextsMax);
    const sql: RecordedSql = {
      texts,
      analyzedTexts: texts,
      statements: first,
      access: 'read',
      hasPrepareError: true,
      doubleQuotedStrings,
    };
    this.#addCosts(user, sql, 'reader', failedCosts(sql, 0));
  }

  /** A deferred foreign key is an ordinary constraint, although the commit reports it. */
  recordCommitFailure(condition: Condition | undefined, code: FailureCode): void {
    this.counts.addFailed(condition === 'foreign-key' ? 'SQLITE_CONSTRAINT' : code);
  }

  /**
   * Adds a refused request to the statistics, if it may have run. Which statement was running
   * is not known, so all count as failed, and share the time.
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
    const costs = failedCosts(sql, running.elapsedMs - startedMs);
    this.#addCosts(running.caller.user, sql, executor, costs);
  }

  /** A VACUUM does its work after its request, which has counted the call. */
  recordVacuum(user: string, totalMs: number): void {
    const cost = { calls: 0, errors: 0, rows: 0, totalMs, longestMs: totalMs };
    this.statistics.add(user, 'VACUUM', cost, totalMs);
  }

  #addCosts(
    user: string,
    sql: RecordedSql,
    executor: Executor,
    costs: readonly StatementCost[],
  ): void {
    const hidden = this.#hiddenQuotesOf(sql);
    const costliestFirst =
      costs.length > 1 ? costs.toSorted((left, right) => right.totalMs - left.totalMs) : costs;
    let charactersLeft = normalizedCharactersMax;
    for (const cost of costliestFirst) {
      const text = scannedText(sql, cost.text);
      let normalized = this.#cached(text, hidden);
      if (normalized === undefined && charactersLeft > 0) {
        charactersLeft -= Math.min(text.length, statementCharactersMax);
        normalized = this.#normalize(text, hidden);
      }
      const writerMs = executor === 'writer' ? cost.totalMs : 0;
      this.statistics.add(user, normalized || otherStatements, cost, writerMs);
    }
  }

  /**
   * In the queries and data changes that it could prepare, the authorizer has given every string
   * single quotes. Even where "text" is a name, a statement may have failed because it was meant as
   * a string.
   */
  #hiddenQuotesOf(sql: RecordedSql): HiddenQuotes {
    const { doubleQuotedStrings = this.#doubleQuotedStrings } = sql;
    if (sql.hasPrepareError) return doubleQuotedStrings ? 'all' : 'misquoted';
    return sql.access === 'schema' && doubleQuotedStrings ? 'all' : 'none';
  }

  #cached(text: string, hidden: HiddenQuotes): string | undefined {
    return hidden === 'none' ? this.#normalized.get(text) : undefined;
  }

  #normalize(text: string, hidden: HiddenQuotes): string {
    const normalized = normalize(text, hidden);
    if (hidden === 'none') this.#normalized.set(copyOf(text), normalized);
    return normalized;
  }
}
