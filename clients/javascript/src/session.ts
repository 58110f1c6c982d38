// What the calls of one connection share: the way to the cluster, the login, and what makes a
// repeat safe. docs/reference/libsql.md describes keys and marks.

import { randomBytes } from 'node:crypto';
import { Endpoint, type Reply } from './endpoint.ts';
import { LeaderFinder } from './leader-finder.ts';
import type { Settings } from './options.ts';
import { Stopwatch } from './time.ts';

/** A repeat needs the cluster to remember all writes since its mark, so a mark must be recent. */
const markAgeMsMax = 10_000;

export class Session {
  readonly finder: LeaderFinder;
  /** The headers of every pipeline. */
  readonly headers: Readonly<Record<string, string>>;
  readonly #keyPrefix = randomBytes(6).toString('base64url');
  #keyCount = 0;
  #mark: { readonly text: string; readonly age: Stopwatch } | undefined;

  constructor({ urls, secureContext, token }: Settings) {
    this.finder = new LeaderFinder(urls.map((url) => new Endpoint(url, secureContext)));
    const login = token === undefined ? {} : { authorization: `Bearer ${token}` };
    this.headers = { 'content-type': 'application/json', ...login };
  }

  /**
   * Keys ascend, because the cluster's index of them is much cheaper to extend at one place. The
   * end is drawn for each key, because copies of a process, as from a snapshot, share the rest.
   */
  nextKey(): string {
    this.#keyCount += 1;
    const count = this.#keyCount.toString(36).padStart(8, '0');
    return `${this.#keyPrefix}.${count}.${randomBytes(12).toString('base64url')}`;
  }

  /** A place in the cluster's log that precedes whatever is sent from now on, if one is known. */
  get recentMark(): string | undefined {
    const mark = this.#mark;
    return mark !== undefined && mark.age.elapsedMs < markAgeMsMax ? mark.text : undefined;
  }

  /** Call it with the reply to each pipeline. */
  noteMark({ headers }: Reply): void {
    const text = headers['stockade-mark'];
    if (typeof text === 'string') this.#mark = { text, age: new Stopwatch() };
  }
}
