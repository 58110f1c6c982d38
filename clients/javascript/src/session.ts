// What the calls of one connection share: the way to the cluster, the login, and what makes a
// repeat safe. docs/reference/libsql.md describes keys and marks.

import type { Credential, Credentials } from './credentials.ts';
import { Endpoint, type Reply } from './endpoint.ts';
import { LeaderFinder } from './leader-finder.ts';
import type { Settings } from './options.ts';
import { randomText } from './random.ts';
import { Stopwatch } from './time.ts';

/** A repeat needs the cluster to remember all writes since its mark, so a mark must be recent. */
const markAgeMsMax = 10_000;
/** An application may never end a transaction. A cluster keeps far fewer of them open. */
const transactionsMax = 10_000;

export class Session {
  readonly finder: LeaderFinder;
  readonly credentials: Credentials;
  readonly report: Settings['report'];
  readonly #keyPrefix = randomText(6);
  #keyCount = 0;
  #mark: { readonly text: string; readonly age: Stopwatch } | undefined;
  /** By the last baton of each open transaction, the oldest first. */
  readonly #owners = new Map<string, Credential>();

  constructor({ urls, report }: Settings, credentials: Credentials) {
    const endpoints = urls.map((url) => new Endpoint(url));
    this.finder = new LeaderFinder(endpoints, () => credentials.currentTls(), report);
    this.credentials = credentials;
    this.report = report;
  }

  /**
   * Keys ascend, because the cluster's index of them is much cheaper to extend at one place. The
   * end is drawn for each key, because copies of a process, as from a snapshot, share the rest.
   */
  nextKey(): string {
    this.#keyCount += 1;
    return `${this.#keyPrefix}.${this.#keyCount.toString(36).padStart(8, '0')}.${randomText(12)}`;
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

  /** The credential that has begun a transaction. Only its user can continue or look it up. */
  ownerOf(baton: string): Credential | undefined {
    return this.#owners.get(baton);
  }

  noteOwner(baton: string, owner: Credential): void {
    this.#owners.set(baton, owner);
    if (this.#owners.size <= transactionsMax) return;
    const [oldest = ''] = this.#owners.keys();
    this.forgetOwner(oldest);
  }

  forgetOwner(baton: string): void {
    this.#owners.delete(baton);
  }
}
