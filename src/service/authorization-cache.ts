// Caches what readers have said about SQL texts. A hijacked reader can say anything, so each user
// has results of its own, and so has each set of rights with which it logs in.

import { isDeepStrictEqual } from 'node:util';
import { LRUCache } from 'lru-cache';
import type {
  AuthorizationOptions,
  AuthorizationResult,
  AuthorizeReply,
} from '#protocol/authorization.ts';
import type { Principal } from '#security/auth/principal.ts';
import type { NodeView } from './backend.ts';
import {
  authorizationCacheCharactersMax,
  authorizationCacheEntriesMax,
  authorizationCacheRequestTextsMax,
  authorizationCacheTextCharactersMax,
} from './limits.ts';

type Results = LRUCache<string, AuthorizationResult>;

/** Users whose state is kept, and the total size of their index literals. */
const usersMax = 1024;
const literalCharactersMax = 16 * 1024 * 1024;

/** A result may be longer than its text: it can hold a replacement, and names tables. */
const entryCharactersMax = 4 * authorizationCacheTextCharactersMax;

/** Distinguishes the keys of each user, and of each schema that it has seen. */
let lastPrefix = 0;

/** Whether a result holds only within its request. */
export const dependsOnOrder = (result: AuthorizationResult): boolean =>
  result.kind !== 'error' && result.ofRequest === true;

/**
 * The results of one user, for the latest schema that the node or that user's readers have seen.
 */
export class UserResults {
  schemaIndex = 0;
  /** From the last reply of a reader. Replaced only when its content changes. */
  indexLiterals: ReadonlySet<string> = new Set();
  readonly #results: Results;
  readonly #onLiterals: () => void;
  #prefix = 0;

  /** @param onLiterals called when `indexLiterals` has been replaced */
  constructor(results: Results, schemaIndex: number, onLiterals: () => void) {
    this.#results = results;
    this.#onLiterals = onLiterals;
    this.restart(schemaIndex);
  }

  /** Forgets all results. They leave the shared store as they age. */
  restart(schemaIndex: number): void {
    lastPrefix += 1;
    this.#prefix = lastPrefix;
    this.schemaIndex = schemaIndex;
  }

  /** Forgets the results for schemas older than this one. */
  advance(schemaIndex: number): void {
    if (schemaIndex > this.schemaIndex) this.restart(schemaIndex);
  }

  /** Undefined unless every text is known. */
  lookUp(
    texts: readonly string[],
    options: AuthorizationOptions,
  ): readonly AuthorizationResult[] | undefined {
    if (texts.length > authorizationCacheRequestTextsMax) return undefined;
    const results = texts.map((text) => this.#results.get(this.#keyOf(options, text)));
    return results.every((result) => result !== undefined) ? results : undefined;
  }

  store(
    texts: readonly string[],
    options: AuthorizationOptions,
    { schemaIndex, authorizations, indexLiterals }: AuthorizeReply,
  ): void {
    this.advance(schemaIndex);
    if (schemaIndex !== this.schemaIndex) return;
    if (!isDeepStrictEqual(indexLiterals, [...this.indexLiterals])) {
      this.indexLiterals = new Set(indexLiterals);
      this.#onLiterals();
    }
    if (texts.length > authorizationCacheRequestTextsMax) return;
    for (const [at, result] of authorizations.entries()) {
      if (dependsOnOrder(result)) return;
      const key = this.#keyOf(options, texts[at] ?? '');
      if (key.length > authorizationCacheTextCharactersMax) continue;
      const size = key.length + JSON.stringify(result).length;
      if (size > entryCharactersMax) return;
      this.#results.set(key, result, { size });
    }
  }

  #keyOf(options: AuthorizationOptions, text: string): string {
    const { foreignKeys = '', doubleQuotedStrings = '', withoutQuery = '' } = options;
    return `${this.#prefix},${foreignKeys},${doubleQuotedStrings},${withoutQuery},${options.reservesRowids ?? ''},${text}`;
  }
}

export class AuthorizationCache {
  readonly #results: Results = new LRUCache({
    max: authorizationCacheEntriesMax,
    maxSize: authorizationCacheCharactersMax,
  });
  readonly #users = new LRUCache<string, UserResults>({
    max: usersMax,
    maxSize: literalCharactersMax,
    sizeCalculation: ({ indexLiterals }) =>
      [...indexLiterals].reduce((sum, literal) => sum + literal.length + 1, 1),
  });
  #generation = 0;
  #schemaIndex = 0;

  /** A user's results. When the node reports another schema, all users' results are forgotten. */
  of({ key }: Principal, { generation, schemaIndex }: NodeView): UserResults {
    if (generation !== this.#generation || schemaIndex !== this.#schemaIndex) {
      this.#generation = generation;
      this.#schemaIndex = schemaIndex;
      this.#results.clear();
      for (const user of this.#users.values()) user.restart(schemaIndex);
    }
    return this.#users.get(key) ?? this.#add(key);
  }

  #add(key: string): UserResults {
    // The cache measures a value only when it is new.
    const store = (): void => {
      this.#users.delete(key);
      this.#users.set(key, user);
    };
    const user = new UserResults(this.#results, this.#schemaIndex, store);
    store();
    return user;
  }
}
