// Authorizes the statements of a request: from a cache if every text is known, otherwise by asking
// a reader. If one statement is refused, the whole request is.

import { LRUCache } from 'lru-cache';
import type { TableRules } from '#auth/principal.ts';
import type { ErrorCode } from '#errors.ts';
import type { Backend, BackendVerdicts } from '#http/backend.ts';
import { type ErrorResponse, errorResponse } from '#http/error-response.ts';
import {
  judgeDeadlineMs,
  judgeWriteDeadlineMs,
  verdictCharactersMax,
  verdictsMax,
  verdictTextCharactersMax,
} from '#http/limits.ts';
import type { AuthorizationOptions, SeenSchema, Verdict } from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { Statement } from '#protocol/command.ts';
import type { ForwardKind } from '#protocol/forward.ts';
import { caught, type OnFault } from './data-request.ts';

/** The authorization result for a whole request. */
export type Judgement =
  | {
      readonly kind: 'judged';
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
      /** What to run. `texts` is the request's own array unless a text was replaced or repeated. */
      readonly texts: readonly string[];
      readonly statements: readonly Statement[];
    }
  | { readonly kind: 'refused'; readonly answer: ErrorResponse };

/** The distinct texts of a request and the statements that use them. */
export interface Judged extends AuthorizationOptions {
  readonly kind?: ForwardKind;
  readonly user: string;
  /** The tables that the user may reach; undefined for all. */
  readonly tables: TableRules | undefined;
  readonly requestId: string;
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
}

type Done = (judgement: Judgement) => void;

export class Judge {
  readonly #backend: Backend;
  readonly #onFault: OnFault;
  /** Results under `#schemaIndex` in `#generation` of the database, shared by all users. */
  readonly #cache = new LRUCache<string, Verdict>({
    max: verdictsMax,
    maxSize: verdictCharactersMax,
    maxEntrySize: verdictTextCharactersMax,
    sizeCalculation: (_verdict, key) => key.length,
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
  judge(request: Judged, done: Done): void {
    const { generation, schemaIndex } = this.#backend.view;
    if (generation !== this.#generation) {
      this.#generation = generation;
      this.#schemaIndex = 0;
      this.#cache.clear();
    }
    this.advance(schemaIndex);
    const hasPrefix = (request.prefix?.length ?? 0) > 0;
    const known = hasPrefix ? undefined : this.#cached(request);
    if (known !== undefined) {
      this.hits += 1;
      done(judgementOf({ schemaIndex: this.#schemaIndex }, known, request));
      return;
    }
    this.misses += 1;
    if (hasPrefix) {
      this.#judgeInOrder(request, done);
      return;
    }
    this.#ask(request, done, (reply) => {
      if (generation === this.#generation) this.#remember(request, reply);
      if (reply.verdicts.some(dependsOnOrder) && !isInOrder(request))
        this.#judgeInOrder(request, done);
      else done(judgementOf(reply, reply.verdicts, request));
    });
  }

  #cached(request: Judged): readonly Verdict[] | undefined {
    const verdicts: Verdict[] = [];
    for (const text of request.texts) {
      const verdict = this.#cache.get(keyOf(request, text));
      if (verdict === undefined) return undefined;
      verdicts.push(verdict);
    }
    return verdicts;
  }

  #remember(request: Judged, { schemaIndex, verdicts }: BackendVerdicts): void {
    this.advance(schemaIndex);
    if (schemaIndex !== this.#schemaIndex) return;
    for (const [at, verdict] of verdicts.entries()) {
      if (dependsOnOrder(verdict)) return;
      this.#cache.set(keyOf(request, request.texts[at] ?? ''), verdict);
    }
  }

  /**
   * A text that is repeated after DDL may mean something else there, for example because of a new
   * trigger. So it is authorized at each of its places.
   */
  #judgeInOrder(request: Judged, done: Done): void {
    const texts = request.statements.map((statement) => request.texts[statement.text] ?? '');
    const statements = request.statements.map((statement, text) => ({ ...statement, text }));
    const inOrder = { ...request, texts, statements };
    this.#ask(inOrder, done, (reply) => done(judgementOf(reply, reply.verdicts, inOrder)));
  }

  #ask(request: Judged, done: Done, judged: (reply: BackendVerdicts) => void): void {
    const { user, requestId, texts, prefix, foreignKeys, doubleQuotedStrings } = request;
    const deadlineMs = request.kind === 'query' ? judgeDeadlineMs : judgeWriteDeadlineMs;
    const fail = (answer: ErrorResponse): void => {
      done({ kind: 'refused', answer: { ...answer, applied: 'no' } });
    };
    this.#backend.judge(
      {
        user,
        requestId,
        texts,
        prefix,
        foreignKeys,
        doubleQuotedStrings,
        deadlineMs,
      },
      caught(this.#onFault, requestId, fail, (reply: BackendVerdicts | BackendRefusal) => {
        if (reply.kind === 'refused') done(refusal(reply.code, reply.message));
        else judged(reply);
      }),
    );
  }
}

const keyOf = ({ foreignKeys, doubleQuotedStrings }: Judged, text: string): string =>
  `${foreignKeys ?? ''},${doubleQuotedStrings ?? ''},${text}`;

const dependsOnOrder = (verdict: Verdict): boolean =>
  verdict.kind !== 'error' && verdict.ofRequest === true;

const isInOrder = ({ texts, statements }: Judged): boolean =>
  statements.length === texts.length && statements.every(({ text }, at) => text === at);

const refusal = (code: ErrorCode, message: string): Judgement => ({
  kind: 'refused',
  answer: errorResponse(code, message, 'no'),
});

const judgementOf = (
  { schemaIndex }: SeenSchema,
  verdicts: readonly Verdict[],
  request: Judged,
): Judgement => {
  let access: 'read' | 'write' | 'schema' = 'read';
  let texts: string[] | undefined;
  let faulty = false;
  let frees = true;
  let unordered = false;
  let vacuum = false;
  for (const [at, verdict] of verdicts.entries()) {
    if (verdict.kind === 'refused') {
      return refusal('statement_refused', `${verdict.reason}; ${verdict.hint}`);
    }
    if (verdict.instead !== undefined) {
      texts ??= [...request.texts];
      texts[at] = verdict.instead;
    }
    if (verdict.kind === 'error') {
      faulty = true;
      continue;
    }
    const lacked = request.tables?.lackedBy(verdict);
    if (lacked !== undefined) {
      return refusal('permission_denied', `The rules of this user do not let it ${lacked}`);
    }
    if (access === 'read' || verdict.access === 'schema') access = verdict.access;
    frees &&= verdict.frees;
    unordered ||= verdict.unordered;
    vacuum ||= verdict.vacuum;
  }
  if (vacuum && request.prefix !== undefined) {
    return refusal('statement_refused', 'cannot VACUUM from within a transaction; commit first');
  }
  return {
    kind: 'judged',
    schemaIndex,
    access,
    frees,
    unordered,
    vacuum,
    faulty,
    texts: texts ?? request.texts,
    statements: request.statements,
  };
};
