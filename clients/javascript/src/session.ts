// What the calls of one connection share: the way to the cluster, the login, and what makes a
// repeat safe. docs/reference/libsql.md describes keys and marks.

import { markAgeMsMax } from '../../../src/base/repeat-rule.ts';
import type { Credential, Credentials } from './credentials.ts';
import { Endpoint, type Reply } from './endpoint.ts';
import { LeaderFinder } from './leader-finder.ts';
import type { Settings } from './options.ts';
import type { TransactionKind } from './pipeline.ts';
import { randomText } from './random.ts';
import type { CallSocket } from './socket.ts';
import { Sockets } from './sockets.ts';
import { Stopwatch } from './time.ts';

/** An application may never end a transaction. A cluster keeps far fewer of them open. */
const transactionsMax = 10_000;

/** What an open transaction needs for its next call. */
export interface Owner {
  /** It has begun the transaction. Only its user can continue that, or look it up. */
  readonly credential: Credential;
  /** The transaction holds it, and ends with it. */
  readonly socket: CallSocket | undefined;
  readonly kind: TransactionKind;
}

export class Session {
  readonly finder: LeaderFinder;
  readonly sockets: Sockets;
  readonly credentials: Credentials;
  readonly report: Settings['report'];
  readonly #keyPrefix = randomText(6);
  #keyCount = 0;
  #mark: { readonly text: string; readonly age: Stopwatch } | undefined;
  /** By the last baton of each transaction that is between two calls, the oldest first. */
  readonly #owners = new Map<string, Owner>();

  constructor({ urls, report }: Settings, credentials: Credentials) {
    const endpoints = urls.map((url) => new Endpoint(url));
    this.finder = new LeaderFinder(endpoints, () => credentials.currentTls(), report);
    this.sockets = new Sockets(report);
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
  noteMark({ mark: text }: Reply): void {
    if (text !== undefined) this.#mark = { text, age: new Stopwatch() };
  }

  /** Of the transactions that are between two calls. */
  get batons(): readonly string[] {
    return [...this.#owners.keys()];
  }

  /** Call it as the next call of a transaction begins. */
  takeOwner(baton: string): Owner | undefined {
    const owner = this.#owners.get(baton);
    this.#owners.delete(baton);
    return owner;
  }

  noteOwner(baton: string, owner: Owner): void {
    // Only streams without a transaction, as after a failed BEGIN, can have the same baton.
    this.#owners.get(baton)?.socket?.release();
    this.#owners.set(baton, owner);
    if (this.#owners.size <= transactionsMax) return;
    const [oldest = ''] = this.#owners.keys();
    this.takeOwner(oldest)?.socket?.leave();
  }
}
