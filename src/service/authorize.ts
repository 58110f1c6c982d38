// Authorizes the statements of a request: from a cache if every text is known, otherwise by asking
// a reader. If one statement is refused, the whole request is. Literals are first replaced with
// parameters, so that new values do not make a new text.
//
// A reader's result cannot make a request a write: the kind of the request decides that, and which
// permissions it needs.

import { isDeepStrictEqual } from 'node:util';
import { CodedError } from '#base/errors.ts';
import { type Awaitable, andThen } from '#base/io/awaitable.ts';
import { itemsOfText, Pace, type Sliced } from '#base/sliced.ts';
import { findUnsetCounter, mayCallCounters } from '#db/sql/counter-calls.ts';
import { usesDbstat, withReadableTables } from '#db/sql/dbstat.ts';
import { parameterize } from '#db/sql/parameterize.ts';
import type {
  AuthorizationOptions,
  AuthorizationResult,
  AuthorizeReply,
  DoubleQuotedStrings,
  ResultColumn,
} from '#protocol/authorization.ts';
import { isConcurrentId, type Sql, type Statement } from '#protocol/command.ts';
import type { Principal } from '#security/auth/principal.ts';
import { AuthorizationCache, dependsOnOrder, type UserResults } from './authorization-cache.ts';
import type { Backend, ReadSnapshot } from './backend.ts';
import { denied, requirePermission } from './caller.ts';
import { accepted, type SqlRequest, TextTable } from './data-request.ts';
import {
  authorizeDeadlineMs,
  authorizeWriteDeadlineMs,
  parameterizedCharactersMax,
} from './limits.ts';
import type { ReadAudit } from './read-audit.ts';
import { type SqlWithRowids, withRowidParameters } from './rowid-parameters.ts';
import type { RunningRequest, RunningSql } from './running-requests.ts';
import { inSlices } from './time-slices.ts';

/** With `snapshot`, the statements are authorized for the schema that it has. */
export type AuthorizeOptions = AuthorizationOptions & { readonly snapshot?: string };

/** What to run, which may differ from what was sent, and what it does. */
export interface AuthorizedSql extends SqlWithRowids {
  /** `texts` before the authorizer replaced any. */
  readonly analyzedTexts: readonly string[];
  /** See SeenSchema. */
  readonly schemaIndex: number;
  /** The widest access of any statement. */
  readonly access: 'read' | 'write' | 'schema';
  /** Every statement only reads or removes data. */
  readonly frees: boolean;
  /** Some statement selects rows by LIMIT in no fixed order. */
  readonly unordered: boolean;
  /** Some statement is a VACUUM. */
  readonly vacuum: boolean;
  /** Some text cannot be prepared; its result is an error. */
  readonly hasPrepareError: boolean;
  /** Some text was replaced by one that is right only for this schema. */
  readonly rewritten: boolean;
  /** The request's own option, which replaces `compat.doubleQuotedStrings`. */
  readonly doubleQuotedStrings?: boolean | undefined;
  /** With `describe`: the result columns of the first text, or its error. */
  readonly description: readonly ResultColumn[] | string | undefined;
}

/** SQL with one result for each of its texts. */
interface Analysis extends Sql {
  readonly schemaIndex: number;
  readonly results: readonly AuthorizationResult[];
}

export class RequestAuthorizer {
  readonly #backend: Backend;
  readonly #doubleQuotedStrings: boolean;
  readonly #readAudit: ReadAudit | undefined;
  readonly #loadedStrings: DoubleQuotedStrings;
  readonly #cache = new AuthorizationCache();
  /** Requests that were authorized from the cache, and those that were not. */
  hits = 0;
  misses = 0;

  /**
   * @param doubleQuotedStrings the setting `compat.doubleQuotedStrings`
   * @param loadedStrings see `quotedStringsInLoads`
   */
  constructor(
    backend: Backend,
    doubleQuotedStrings = false,
    readAudit?: ReadAudit,
    loadedStrings: DoubleQuotedStrings = 'in-dumps',
  ) {
    this.#loadedStrings = loadedStrings;
    this.#backend = backend;
    this.#doubleQuotedStrings = doubleQuotedStrings;
    this.#readAudit = readAudit;
  }

  /** Forgets the caller's results for schemas older than this one. */
  advance({ caller }: RunningRequest, schemaIndex: number): void {
    const principal = caller.principal();
    if (principal !== undefined) this.#cache.of(principal, this.#backend.view).advance(schemaIndex);
  }

  /**
   * @param connection the state of the transaction in which the statements will run
   * @throws CodedError `statement_refused`, `permission_denied`, or a refusal of the reader pool
   */
  authorize(running: RunningSql, connection?: AuthorizeOptions): Awaitable<AuthorizedSql> {
    const { request, options, caller } = running;
    // A stream, and the writer for a transaction, know what has run before.
    if (
      !hasOwnConnection(request) ||
      options.isStream === true ||
      !request.texts.some(mayCallCounters)
    )
      return this.#authorize(running, connection);
    return andThen(inSlices(caller.user, requireCounters(request)), () =>
      this.#authorize(running, connection),
    );
  }

  #authorize(running: RunningSql, connection?: AuthorizeOptions): Awaitable<AuthorizedSql> {
    const { request } = running;
    const { doubleQuotedStrings } = running.options;
    const own = {
      foreignKeys: request.foreignKeys,
      doubleQuotedStrings: request.kind === 'load' ? this.#loadedStrings : doubleQuotedStrings,
      withoutQuery: lacksQuery(running.checkAccess(), request.kind) || undefined,
      ending: endingOf(running),
      reservesRowids: reservesRowids(request) || undefined,
    };
    const options = connection === undefined ? own : { ...own, ...connection };
    const analysis = request.statements.some(hasValues)
      ? this.#analyze(running, request, options)
      : this.#analyzeWithParameters(running, options);
    return andThen(analysis, (done) => {
      const sql = applyRights(running, done, options);
      this.#guardReplace(running, done);
      if (running.auditsReads && request.kind !== 'describe')
        this.#readAudit?.recordStatements(
          running.caller,
          done.texts,
          done.results,
          doubleQuotedStrings,
        );
      return sql;
    });
  }

  /** The same for a read-only transaction. The cache serves it until the schema changes. */
  authorizeInSnapshot(running: RunningSql, snapshot: ReadSnapshot): Awaitable<AuthorizedSql> {
    const latestIndex = this.#resultsOf(running).schemaIndex;
    return this.authorize(
      running,
      snapshot.schemaIndex < latestIndex ? { snapshot: snapshot.id } : {},
    );
  }

  /** The result for each text as it was sent, whoever sent it. @throws CodedError */
  async check(running: RunningRequest, sql: Sql): Promise<readonly AuthorizationResult[]> {
    return (await this.#askReader(running, sql, {})).authorizations;
  }

  /** Refuses a REPLACE that would run the actions of foreign keys that nobody has asked for. */
  #guardReplace({ request, options }: RunningSql, { results }: Analysis): void {
    if (request.kind === 'query' || request.kind === 'describe') return;
    const isUnasked = this.#backend.view.foreignKeys === 'unasked';
    if (!(options.isStream === true ? request.guardsReplace : isUnasked)) return;
    for (const result of results) {
      if (result.kind === 'allowed' && result.cascadingReplace !== undefined)
        throw new CodedError('statement_refused', result.cascadingReplace);
    }
  }

  #analyzeWithParameters(running: RunningSql, options: AuthorizeOptions): Awaitable<Analysis> {
    const asSent = () => this.#analyze(running, running.request, options);
    if (skipsCache(options)) return asSent();
    const { doubleQuotedStrings = this.#doubleQuotedStrings } = options;
    const own = this.#resultsOf(running);
    const { indexLiterals } = own;
    const rewriting = withParameters(running.request, indexLiterals, doubleQuotedStrings !== false);
    return andThen(inSlices(running.caller.user, rewriting), (sql) => {
      if (sql === undefined) return asSent();
      return andThen(this.#analyze(running, sql, options), (analysis) => {
        // Errors and refusals must be those of the text that was sent.
        if (!analysis.results.every(isAllowed)) return asSent();
        const isCurrent = indexLiterals === own.indexLiterals;
        return isCurrent ? analysis : this.#analyzeWithParameters(running, options);
      });
    });
  }

  #analyze(running: RunningRequest, sql: Sql, options: AuthorizeOptions): Awaitable<Analysis> {
    const { texts, statements } = sql;
    const own = this.#resultsOf(running);
    const results = skipsCache(options) ? undefined : own.lookUp(texts, options);
    if (results === undefined) return this.#analyzeInReader(running, sql, options, own);
    this.hits += 1;
    return { texts, statements, schemaIndex: own.schemaIndex, results };
  }

  async #analyzeInReader(
    running: RunningRequest,
    { texts, statements }: Sql,
    options: AuthorizeOptions,
    own: UserResults,
  ): Promise<Analysis> {
    const { generation } = this.#backend.view;
    this.misses += 1;
    let inOrder: Sql | undefined;
    if (!skipsCache(options)) {
      const reply = await this.#askReader(running, { texts, statements }, options);
      const { schemaIndex, authorizations: results } = reply;
      if (generation === this.#backend.view.generation) own.store(texts, options, reply);
      if (!results.some(dependsOnOrder) || isInOrder({ texts, statements }))
        return { texts, statements, schemaIndex, results };
      inOrder = await inSlices(running.caller.user, inOrderOfUse({ texts, statements }));
      if (isDeepStrictEqual(inOrder.texts, texts)) return { ...inOrder, schemaIndex, results };
    }
    inOrder ??= await inSlices(running.caller.user, inOrderOfUse({ texts, statements }));
    const { schemaIndex, authorizations } = await this.#askReader(running, inOrder, options);
    return { ...inOrder, schemaIndex, results: authorizations };
  }

  async #askReader(
    running: RunningRequest,
    { texts }: Sql,
    options: AuthorizeOptions,
  ): Promise<AuthorizeReply> {
    const { user, requestId } = running.caller;
    const deadlineMs =
      running.request.kind === 'query' ? authorizeDeadlineMs : authorizeWriteDeadlineMs;
    const { rights, tables } = running.enter('authorizing');
    const job = { ...options, user, rights, requestId, texts, views: tables?.views, deadlineMs };
    const reply = accepted(await this.#backend.authorize(job, running));
    running.checkAccess();
    return reply;
  }

  #resultsOf(running: RunningRequest): UserResults {
    return this.#cache.of(running.checkAccess(), this.#backend.view);
  }
}

/** A load is a script, which means what it would in SQLite, whatever it leaves unused. */
const hasOwnConnection = ({ kind, transactionId }: SqlRequest): boolean =>
  transactionId === undefined && (kind === 'execute' || kind === 'request' || kind === 'query');

const endingOf = ({ request, options }: RunningSql): AuthorizationOptions['ending'] => {
  if (!hasOwnConnection(request) || options.rqliteHabits === true) return undefined;
  return options.isStream === true ? 'temporary' : 'connection';
};

/** @throws CodedError `statement_refused` */
function* requireCounters({ texts, statements }: Sql): Sliced<void> {
  const inOrder = [...new Set(statements.map(({ text }) => text))].map((at) => texts[at] ?? '');
  const unset = yield* findUnsetCounter(inOrder, 'none');
  if (unset !== undefined) throw new CodedError('statement_refused', unset.message);
}

const reservesRowids = ({ kind, concurrency, transactionId = '' }: SqlRequest): boolean =>
  kind === 'transaction-run' ? isConcurrentId(transactionId) : concurrency !== undefined;

/** Every other kind of request needs `query` anyway, or is a load. */
const lacksQuery = (principal: Principal, kind: SqlRequest['kind']): boolean =>
  kind === 'execute' && !principal.may('query');

const readsWithoutQuery =
  'This user lacks the permission query, which a statement needs to read a column or a table, or to change the schema other than by CREATE TABLE; an administrator can grant it';

/** Binds the request to the rights that its statements need. @throws CodedError */
const applyRights = (
  running: RunningSql,
  analysis: Analysis,
  options: AuthorizeOptions,
): AuthorizedSql => {
  const combined = combineResults(analysis, options);
  const sql = options.reservesRowids === true ? withRowids(combined, analysis) : combined;
  if (sql.vacuum && options.prefix !== undefined) {
    const message = 'cannot VACUUM from within a transaction; commit first';
    throw new CodedError('statement_refused', message);
  }
  const showsSizes = sql.rewritten && sql.texts.some(usesDbstat);
  const readable = showsSizes ? running.enter('authorizing').tables?.readable : undefined;
  running.restrict((principal) => {
    checkRights(principal, running.request.kind, analysis, options);
    if (showsSizes && !isDeepStrictEqual(principal.tables?.readable, readable))
      throw denied('The table rules of this user changed while it read dbstat');
  });
  if (!showsSizes) return sql;
  return { ...sql, texts: sql.texts.map((text) => withReadableTables(text, readable)) };
};

const withRowids = (sql: AuthorizedSql, { results }: Analysis): AuthorizedSql => {
  const inserts = results.map((result) => (isAllowed(result) ? result.rowidInsert : undefined));
  return { ...sql, ...withRowidParameters(sql, inserts) };
};

/** The rules that depend on what the statements do. @throws CodedError `permission_denied` */
const checkRights = (
  principal: Principal,
  kind: SqlRequest['kind'],
  { results }: Analysis,
  { foreignKeys }: AuthorizationOptions,
): void => {
  const { tables } = principal;
  if (foreignKeys === false && tables?.mayDisableForeignKeys === false)
    throw denied('The table rules of this user do not let it turn foreign keys off');
  for (const result of results) {
    if (result.kind !== 'allowed') continue;
    const action = tables?.deniedAction(result);
    if (action !== undefined) throw denied(`The table rules of this user do not let it ${action}`);
    if (result.isBlind !== true && lacksQuery(principal, kind)) throw denied(readsWithoutQuery);
    if (kind === 'describe' && result.access !== 'read') requirePermission(principal, 'execute');
    // VACUUM stops all writes and cannot be killed, so it has a permission of its own. A load stops
    // all writes anyway, and in a query VACUUM does nothing.
    if (result.vacuum && kind !== 'load' && kind !== 'query')
      requirePermission(principal, 'vacuum');
  }
};

const skipsCache = ({ prefix, describe, snapshot }: AuthorizeOptions): boolean =>
  (prefix?.length ?? 0) > 0 || describe === true || snapshot !== undefined;

const hasValues = ({ positional, named }: Statement): boolean =>
  positional.length + named.length > 0;

/** A request without values, with parameters in place of its literals. Undefined if it has none. */
function* withParameters(
  request: Sql,
  indexLiterals: ReadonlySet<string>,
  doubleQuotedStrings: boolean,
): Sliced<Sql | undefined> {
  const originalTexts = request.statements.map(({ text }) => request.texts[text] ?? '');
  if (originalTexts.reduce((sum, text) => sum + text.length, 0) > parameterizedCharactersMax)
    return undefined;
  const table = new TextTable();
  const statements: Statement[] = [];
  const pace = new Pace();
  for (const original of originalTexts) {
    if (pace.isDue(1 + (original.length >> 1))) yield;
    const { text = original, values = [] } =
      parameterize(original, indexLiterals, doubleQuotedStrings) ?? {};
    // The literals of an index that the request creates are not known yet.
    if (/\bcreate\b/i.test(text)) return undefined;
    statements.push({ text: table.indexOf(text), positional: values, named: [] });
  }
  if (!statements.some(hasValues)) return undefined;
  return { texts: table.texts, statements };
}

/** These cannot change what a later text means: one data change, and a load's check of its keys. */
const neutralText = /^\s*(?:(?:INSERT|REPLACE|UPDATE|DELETE)\s[^;]*|BEGIN;COMMIT)$/i;

/**
 * A text that is repeated after DDL may mean something else there, for example because of a new
 * trigger. So it is listed again, unless only data changes lie between its occurrences.
 */
function* inOrderOfUse(sql: Sql): Sliced<Sql> {
  const texts: string[] = [];
  const statements: Statement[] = [];
  const listed = new Map<number, number>();
  const pace = new Pace();
  for (const statement of sql.statements) {
    let index = listed.get(statement.text);
    const text = index === undefined ? (sql.texts[statement.text] ?? '') : '';
    if (pace.isDue(itemsOfText(text))) yield;
    if (index === undefined) {
      index = texts.push(text) - 1;
      if (neutralText.test(text)) listed.set(statement.text, index);
      else listed.clear();
    }
    statements.push(index === statement.text ? statement : { ...statement, text: index });
  }
  return { texts, statements };
}

const isInOrder = ({ texts, statements }: Sql): boolean =>
  statements.length === texts.length && statements.every(({ text }, at) => text === at);

/** @throws CodedError `statement_refused` */
const combineResults = (
  { texts, statements, schemaIndex, results }: Analysis,
  { doubleQuotedStrings }: AuthorizeOptions,
): AuthorizedSql => {
  const refusal = results.find((result) => result.kind === 'refused');
  if (refusal !== undefined)
    throw new CodedError('statement_refused', `${refusal.reason}; ${refusal.hint}`);
  const allowed = results.every(isAllowed) ? results : results.filter(isAllowed);
  const rewritten = results.some((result) => insteadOf(result) !== undefined);
  const widest = allowed.some(({ access }) => access === 'schema') ? 'schema' : 'write';
  const first = results[0];
  return {
    texts: rewritten ? texts.map((text, at) => insteadOf(results[at]) ?? text) : texts,
    analyzedTexts: texts,
    statements,
    schemaIndex,
    access: allowed.every(({ access }) => access === 'read') ? 'read' : widest,
    frees: allowed.every(({ frees, access }) => frees || access === 'read'),
    unordered: allowed.some(({ unordered }) => unordered),
    vacuum: allowed.some(({ vacuum }) => vacuum),
    hasPrepareError: allowed.length < results.length,
    rewritten,
    doubleQuotedStrings: typeof doubleQuotedStrings === 'string' || doubleQuotedStrings,
    description: first?.kind === 'error' ? first.message : allowed[0]?.columns,
  };
};

const isAllowed = (result: AuthorizationResult) => result.kind === 'allowed';
const insteadOf = (result?: AuthorizationResult) =>
  result?.kind === 'refused' ? undefined : result?.instead;
