// Authorizes the statements of a request: from a cache if every text is known, otherwise by asking
// a reader. If one statement is refused, the whole request is. Literals are first replaced with
// parameters, so that new values do not make a new text.

import { isDeepStrictEqual } from 'node:util';
import { LRUCache } from 'lru-cache';
import type { TableRules } from '#auth/principal.ts';
import type { ErrorCode } from '#errors.ts';
import type { Backend, BackendAuthorizations } from '#http/backend.ts';
import { type ErrorResponse, errorResponse } from '#http/error-response.ts';
import {
  authorizationCacheCharactersMax,
  authorizationCacheEntriesMax,
  authorizationCacheTextCharactersMax,
  authorizeDeadlineMs,
  authorizeWriteDeadlineMs,
  parameterizedCharactersMax,
} from '#http/limits.ts';
import type {
  AuthorizationOptions,
  AuthorizationResult,
  ResultColumn,
  SeenSchema,
} from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { Statement } from '#protocol/command.ts';
import type { ForwardKind } from '#protocol/forward.ts';
import { parameterize } from '#sql/parameterize.ts';
import { guardCallback, type OnFault } from './data-request.ts';

/** The authorization result for a whole request. */
export type RequestAuthorization =
  | {
      readonly kind: 'authorized';
      /** See SeenSchema. */
      readonly schemaIndex: number;
      /** The widest access of any statement. */
      readonly access: 'read' | 'write' | 'schema';
      /** Every statement only removes data. */
      readonly frees: boolean;
      /** Some statement selects rows by LIMIT in no fixed order. */
      readonly unordered: boolean;
      /** Some statement is a VACUUM. */
      readonly vacuum: boolean;
      /** Some text cannot be prepared; its result is an error. */
      readonly hasPrepareError: boolean;
      /** Some text was replaced by one that is right only for this schema. */
      readonly rewritten: boolean;
      /** With `describe`: the result columns of the first text, or its error. */
      readonly description: readonly ResultColumn[] | string | undefined;
      /** What to run. `texts` is the request's own array unless a text was replaced or repeated. */
      readonly texts: readonly string[];
      readonly statements: readonly Statement[];
    }
  | { readonly kind: 'refused'; readonly response: ErrorResponse };

/** The distinct texts of a request and the statements that use them. */
export interface RequestToAuthorize extends AuthorizationOptions {
  readonly kind?: ForwardKind;
  readonly user: string;
  /** The tables that the user may access; undefined for all. */
  readonly tables: TableRules | undefined;
  readonly requestId: string;
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
}

type Done = (decision: RequestAuthorization) => void;

export class RequestAuthorizer {
  readonly #backend: Backend;
  readonly #onFault: OnFault;
  readonly #doubleQuotedStrings: boolean;
  /** Results under `#schemaIndex` in `#generation` of the database, shared by all users. */
  readonly #cache = new LRUCache<string, AuthorizationResult>({
    max: authorizationCacheEntriesMax,
    maxSize: authorizationCacheCharactersMax,
    maxEntrySize: authorizationCacheTextCharactersMax,
    sizeCalculation: (_authorization, key) => key.length,
  });
  #schemaIndex = 0;
  #generation = 0;
  /** From the last reply of a reader. Replaced only when its content changes. */
  #indexLiterals: ReadonlySet<string> = new Set();
  /** Requests that were authorized from the cache, and those that were not. */
  hits = 0;
  misses = 0;

  /** @param doubleQuotedStrings the setting `compat.doubleQuotedStrings` */
  constructor(backend: Backend, onFault: OnFault, doubleQuotedStrings = false) {
    this.#backend = backend;
    this.#onFault = onFault;
    this.#doubleQuotedStrings = doubleQuotedStrings;
  }

  /** Forgets the results for schemas older than this one. */
  advance(schemaIndex: number): void {
    if (schemaIndex <= this.#schemaIndex) return;
    this.#schemaIndex = schemaIndex;
    this.#cache.clear();
  }

  /** Calls `done` once: before returning, if every text is cached. */
  authorize(request: RequestToAuthorize, done: Done): void {
    const indexLiterals = this.#indexLiterals;
    const { doubleQuotedStrings = this.#doubleQuotedStrings } = request;
    const parameterized = withParameters(request, indexLiterals, doubleQuotedStrings);
    if (parameterized === undefined) {
      this.#authorizeTexts(request, done);
      return;
    }
    this.#authorizeTexts(parameterized, (decision) => {
      // Errors and refusals must be those of the text that was sent.
      if (isTextRejected(decision)) this.#authorizeTexts(request, done);
      else if (decision.kind === 'refused' || indexLiterals === this.#indexLiterals) done(decision);
      else this.authorize(request, done);
    });
  }

  #authorizeTexts(request: RequestToAuthorize, done: Done): void {
    const { generation, schemaIndex } = this.#backend.view;
    if (generation !== this.#generation) {
      this.#generation = generation;
      this.#schemaIndex = 0;
      this.#cache.clear();
    }
    this.advance(schemaIndex);
    const cachedResults = skipsCache(request) ? undefined : this.#lookUp(request);
    if (cachedResults !== undefined) {
      this.hits += 1;
      done(combineResults({ schemaIndex: this.#schemaIndex }, cachedResults, request));
      return;
    }
    this.misses += 1;
    if (skipsCache(request)) {
      this.#authorizeInOrder(request, done);
      return;
    }
    this.#requestFromReader(request, done, (reply) => {
      if (generation === this.#generation) this.#cacheResults(request, reply);
      if (reply.authorizations.some(dependsOnOrder) && !isInOrder(request))
        this.#authorizeInOrder(request, done);
      else done(combineResults(reply, reply.authorizations, request));
    });
  }

  #lookUp(request: RequestToAuthorize): readonly AuthorizationResult[] | undefined {
    const authorizations: AuthorizationResult[] = [];
    for (const text of request.texts) {
      const authorization = this.#cache.get(keyOf(request, text));
      if (authorization === undefined) return undefined;
      authorizations.push(authorization);
    }
    return authorizations;
  }

  #cacheResults(
    request: RequestToAuthorize,
    { schemaIndex, authorizations, indexLiterals }: BackendAuthorizations,
  ): void {
    this.advance(schemaIndex);
    if (schemaIndex !== this.#schemaIndex) return;
    if (!isDeepStrictEqual(indexLiterals, [...this.#indexLiterals])) {
      this.#indexLiterals = new Set(indexLiterals);
    }
    for (const [at, authorization] of authorizations.entries()) {
      if (dependsOnOrder(authorization)) return;
      this.#cache.set(keyOf(request, request.texts[at] ?? ''), authorization);
    }
  }

  /**
   * A text that is repeated after DDL may mean something else there, for example because of a new
   * trigger. So it is authorized at each occurrence.
   */
  #authorizeInOrder(request: RequestToAuthorize, done: Done): void {
    const texts = request.statements.map((statement) => request.texts[statement.text] ?? '');
    const statements = request.statements.map((statement, text) => ({ ...statement, text }));
    const inOrder = { ...request, texts, statements };
    this.#requestFromReader(inOrder, done, (reply) =>
      done(combineResults(reply, reply.authorizations, inOrder)),
    );
  }

  #requestFromReader(
    request: RequestToAuthorize,
    done: Done,
    onAuthorized: (reply: BackendAuthorizations) => void,
  ): void {
    const { user, requestId, texts, prefix, foreignKeys, doubleQuotedStrings } = request;
    const deadlineMs = request.kind === 'query' ? authorizeDeadlineMs : authorizeWriteDeadlineMs;
    const fail = (response: ErrorResponse): void => {
      done({ kind: 'refused', response: { ...response, applied: 'no' } });
    };
    this.#backend.authorize(
      {
        user,
        requestId,
        texts,
        prefix,
        foreignKeys,
        doubleQuotedStrings,
        describe: request.describe,
        deadlineMs,
      },
      guardCallback(
        this.#onFault,
        requestId,
        fail,
        (reply: BackendAuthorizations | BackendRefusal) => {
          if (reply.kind === 'refused') done(refusal(reply.code, reply.message));
          else onAuthorized(reply);
        },
      ),
    );
  }
}

const skipsCache = ({ prefix, describe }: RequestToAuthorize): boolean =>
  (prefix?.length ?? 0) > 0 || describe === true;

const hasValues = ({ positional, named }: Statement): boolean =>
  positional.length + named.length > 0;

/** The request with parameters in place of literals; undefined if it should run as it is. */
const withParameters = (
  request: RequestToAuthorize,
  indexLiterals: ReadonlySet<string>,
  doubleQuotedStrings: boolean,
): RequestToAuthorize | undefined => {
  if (request.statements.some(hasValues) || skipsCache(request)) return undefined;
  const originalTexts = request.statements.map(({ text }) => request.texts[text] ?? '');
  if (originalTexts.reduce((sum, text) => sum + text.length, 0) > parameterizedCharactersMax)
    return undefined;
  const textIndexes = new Map<string, number>();
  const statements: Statement[] = [];
  for (const original of originalTexts) {
    const { text = original, values = [] } =
      parameterize(original, indexLiterals, doubleQuotedStrings) ?? {};
    // The literals of an index that the request creates are not known yet.
    if (/\bcreate\b/i.test(text)) return undefined;
    const textIndex = textIndexes.get(text) ?? textIndexes.size;
    textIndexes.set(text, textIndex);
    statements.push({ text: textIndex, positional: values, named: [] });
  }
  if (!statements.some(hasValues)) return undefined;
  return { ...request, texts: [...textIndexes.keys()], statements };
};

const isTextRejected = (decision: RequestAuthorization): boolean =>
  decision.kind === 'authorized'
    ? decision.hasPrepareError
    : ['statement_refused', 'permission_denied'].includes(decision.response.code);

const keyOf = ({ foreignKeys, doubleQuotedStrings }: RequestToAuthorize, text: string): string =>
  `${foreignKeys ?? ''},${doubleQuotedStrings ?? ''},${text}`;

const dependsOnOrder = (authorization: AuthorizationResult): boolean =>
  authorization.kind !== 'error' && authorization.ofRequest === true;

const isInOrder = ({ texts, statements }: RequestToAuthorize): boolean =>
  statements.length === texts.length && statements.every(({ text }, at) => text === at);

const refusal = (code: ErrorCode, message: string): RequestAuthorization => ({
  kind: 'refused',
  response: errorResponse(code, message, 'no'),
});

const combineResults = (
  { schemaIndex }: SeenSchema,
  authorizations: readonly AuthorizationResult[],
  request: RequestToAuthorize,
): RequestAuthorization => {
  let access: 'read' | 'write' | 'schema' = 'read';
  let texts: string[] | undefined;
  let hasPrepareError = false;
  let frees = true;
  let unordered = false;
  let vacuum = false;
  let description: readonly ResultColumn[] | string | undefined;
  if (request.foreignKeys === false && request.tables !== undefined) {
    return refusal('permission_denied', 'A user with table rules may not turn foreign keys off');
  }
  for (const [at, authorization] of authorizations.entries()) {
    if (authorization.kind === 'refused') {
      return refusal('statement_refused', `${authorization.reason}; ${authorization.hint}`);
    }
    if (authorization.instead !== undefined) {
      texts ??= [...request.texts];
      texts[at] = authorization.instead;
    }
    description ??= authorization.kind === 'error' ? authorization.message : authorization.columns;
    if (authorization.kind === 'error') {
      hasPrepareError = true;
      continue;
    }
    const deniedAction = request.tables?.deniedAction(authorization);
    if (deniedAction !== undefined) {
      return refusal(
        'permission_denied',
        `The table rules of this user do not let it ${deniedAction}`,
      );
    }
    if (access === 'read' || authorization.access === 'schema') access = authorization.access;
    frees &&= authorization.frees;
    unordered ||= authorization.unordered;
    vacuum ||= authorization.vacuum;
  }
  if (vacuum && request.prefix !== undefined) {
    return refusal('statement_refused', 'cannot VACUUM from within a transaction; commit first');
  }
  return {
    kind: 'authorized',
    schemaIndex,
    access,
    frees,
    unordered,
    vacuum,
    hasPrepareError,
    rewritten: texts !== undefined,
    description,
    texts: texts ?? request.texts,
    statements: request.statements,
  };
};
