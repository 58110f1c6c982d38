// Authorizes the statements of a request: from a cache if every text is known, otherwise by asking
// a reader. If one statement is refused, the whole request is.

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
import { caught, type OnFault } from './data-request.ts';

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
      readonly faulty: boolean;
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
  /** The tables that the user may reach; undefined for all. */
  readonly tables: TableRules | undefined;
  readonly requestId: string;
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
}

type Done = (decision: RequestAuthorization) => void;

export class RequestAuthorizer {
  readonly #backend: Backend;
  readonly #onFault: OnFault;
  /** Results under `#schemaIndex` in `#generation` of the database, shared by all users. */
  readonly #cache = new LRUCache<string, AuthorizationResult>({
    max: authorizationCacheEntriesMax,
    maxSize: authorizationCacheCharactersMax,
    maxEntrySize: authorizationCacheTextCharactersMax,
    sizeCalculation: (_authorization, key) => key.length,
  });
  #schemaIndex = 0;
  #generation = 0;
  /** Requests that were authorized from the cache, and those that were not. */
  hits = 0;
  misses = 0;

  constructor(backend: Backend, onFault: OnFault) {
    this.#backend = backend;
    this.#onFault = onFault;
  }

  /** Forgets the results for schemas older than this one. */
  advance(schemaIndex: number): void {
    if (schemaIndex <= this.#schemaIndex) return;
    this.#schemaIndex = schemaIndex;
    this.#cache.clear();
  }

  /** Calls `done` once: before returning, if every text is cached. */
  authorize(request: RequestToAuthorize, done: Done): void {
    const { generation, schemaIndex } = this.#backend.view;
    if (generation !== this.#generation) {
      this.#generation = generation;
      this.#schemaIndex = 0;
      this.#cache.clear();
    }
    this.advance(schemaIndex);
    const skipsCache = (request.prefix?.length ?? 0) > 0 || request.describe === true;
    const known = skipsCache ? undefined : this.#cached(request);
    if (known !== undefined) {
      this.hits += 1;
      done(decisionOf({ schemaIndex: this.#schemaIndex }, known, request));
      return;
    }
    this.misses += 1;
    if (skipsCache) {
      this.#authorizeInOrder(request, done);
      return;
    }
    this.#requestFromReader(request, done, (reply) => {
      if (generation === this.#generation) this.#remember(request, reply);
      if (reply.authorizations.some(dependsOnOrder) && !isInOrder(request))
        this.#authorizeInOrder(request, done);
      else done(decisionOf(reply, reply.authorizations, request));
    });
  }

  #cached(request: RequestToAuthorize): readonly AuthorizationResult[] | undefined {
    const authorizations: AuthorizationResult[] = [];
    for (const text of request.texts) {
      const authorization = this.#cache.get(keyOf(request, text));
      if (authorization === undefined) return undefined;
      authorizations.push(authorization);
    }
    return authorizations;
  }

  #remember(
    request: RequestToAuthorize,
    { schemaIndex, authorizations }: BackendAuthorizations,
  ): void {
    this.advance(schemaIndex);
    if (schemaIndex !== this.#schemaIndex) return;
    for (const [at, authorization] of authorizations.entries()) {
      if (dependsOnOrder(authorization)) return;
      this.#cache.set(keyOf(request, request.texts[at] ?? ''), authorization);
    }
  }

  /**
   * A text that is repeated after DDL may mean something else there, for example because of a new
   * trigger. So it is authorized at each of its places.
   */
  #authorizeInOrder(request: RequestToAuthorize, done: Done): void {
    const texts = request.statements.map((statement) => request.texts[statement.text] ?? '');
    const statements = request.statements.map((statement, text) => ({ ...statement, text }));
    const inOrder = { ...request, texts, statements };
    this.#requestFromReader(inOrder, done, (reply) =>
      done(decisionOf(reply, reply.authorizations, inOrder)),
    );
  }

  #requestFromReader(
    request: RequestToAuthorize,
    done: Done,
    authorized: (reply: BackendAuthorizations) => void,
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
      caught(this.#onFault, requestId, fail, (reply: BackendAuthorizations | BackendRefusal) => {
        if (reply.kind === 'refused') done(refusal(reply.code, reply.message));
        else authorized(reply);
      }),
    );
  }
}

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

const decisionOf = (
  { schemaIndex }: SeenSchema,
  authorizations: readonly AuthorizationResult[],
  request: RequestToAuthorize,
): RequestAuthorization => {
  let access: 'read' | 'write' | 'schema' = 'read';
  let texts: string[] | undefined;
  let faulty = false;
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
      faulty = true;
      continue;
    }
    const lacked = request.tables?.deniedAction(authorization);
    if (lacked !== undefined) {
      return refusal('permission_denied', `The rules of this user do not let it ${lacked}`);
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
    faulty,
    description,
    texts: texts ?? request.texts,
    statements: request.statements,
  };
};
