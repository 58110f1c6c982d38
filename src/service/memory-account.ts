// The one account for what the clients of an API server make it hold: requests, results and the
// state of WebSockets. It counts bytes of data, each of which takes about four of memory on its
// way. The last eighth is kept for users who hold little else, so that no user stops the others.

import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '#base/errors.ts';
import type { Awaitable } from '#base/io/awaitable.ts';

/** Each user can have this much, whatever the others hold. The auth file bounds their number. */
export const guaranteedBytes = 512 * 1024;
/** Such a charge may use half of the last eighth, so that a user can still end what it holds. */
const smallBytes = 16 * 1024;
/** Parsed, a request takes this many times the memory of a result of its size. */
const requestWeight = 3;
/** A request waits for two seconds, in which a burst of large ones drains. */
const admission = { attempts: 100, pauseMs: 20 };
/** Deleting from a Map allocates, so this many users stay in it while they hold nothing. */
const idleUsersMax = 1024;

/**
 * The user of a request without a login. It is not charged, or anyone could fill the account. All
 * that it can ask for is small or shared, and `anonymousConnectionsMax` bounds its connections.
 */
const noUser = '';

export class MemoryAccount {
  readonly bytesMax: number;
  /** The most positional parameters of one request. Each takes far more memory than text. */
  readonly valuesMax: number;
  /** The most TLS connections without a login, for whose input no user can be charged. */
  readonly anonymousConnectionsMax: number;
  /** What the pipelined requests of all those connections may hold, besides `bytesMax`. */
  readonly anonymousBytesMax: number;
  /** The part of all charges that is for requests. */
  requestBytes = 0;
  readonly #byUser = new Map<string, number>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
    this.valuesMax = Math.floor(bytesMax / 32);
    this.anonymousConnectionsMax = Math.floor(bytesMax / (64 * 1024));
    this.anonymousBytesMax = Math.max(guaranteedBytes, bytesMax / 8);
  }

  /** Whether a charge of `user` may grow from `fromBytes` to `toBytes`. */
  fits(user: string, fromBytes: number, toBytes: number): boolean {
    if (user === noUser) return true;
    const otherBytes = (this.#byUser.get(user) ?? 0) - fromBytes;
    if (otherBytes + toBytes <= guaranteedBytes) return true;
    const freeBytes = this.bytesMax - (this.#bytes - fromBytes + toBytes);
    if (otherBytes <= guaranteedBytes) return freeBytes >= 0;
    return freeBytes >= this.bytesMax / (toBytes <= smallBytes ? 16 : 8);
  }

  /** `bytes` is negative for memory that is returned. */
  add(user: string, bytes: number): void {
    if (user === noUser) return;
    this.#bytes += bytes;
    const userBytes = (this.#byUser.get(user) ?? 0) + bytes;
    if (userBytes === 0 && this.#byUser.size > idleUsersMax) this.#byUser.delete(user);
    else this.#byUser.set(user, userBytes);
  }
}

/**
 * What one request or connection holds. The same data passes through several stages, so only the
 * largest counts: the request, what is kept for it, or what is in transit. A method that returns
 * false has changed nothing, because the account is full. After `end`, nothing is counted.
 */
export class Charge {
  #account: MemoryAccount | undefined;
  readonly #owner: { readonly user: string };
  #requestBytes = 0;
  #keptBytes = 0;
  #transitBytes = 0;
  #bytes = 0;

  /** @param owner its `user` must not change while anything is charged */
  constructor(account: MemoryAccount | undefined, owner: { readonly user: string }) {
    this.#account = account;
    this.#owner = owner;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The size of the account; undefined if nothing is counted. */
  get accountBytes(): number | undefined {
    return this.#account?.bytesMax;
  }

  /** Whether a stage could have this size. */
  fits(bytes: number): boolean {
    if (bytes <= this.#bytes || this.#account === undefined) return true;
    return this.#account.fits(this.#owner.user, this.#bytes, bytes);
  }

  /** Charges a request of this size as sent. It waits a while if the account is full. */
  admit(wireBytes: number): Awaitable<boolean> {
    const bytesMax = this.#account?.bytesMax ?? Infinity;
    if (wireBytes > bytesMax) return false;
    // The largest request must fit, and leave room for small ones.
    const cappedBytes = Math.min(requestWeight * wireBytes, Math.floor((bytesMax * 3) / 4));
    const bytes = Math.max(wireBytes, cappedBytes);
    return this.cover(bytes) || soon(() => this.cover(bytes));
  }

  /** Sets what is being received as soon as that fits. It waits as long as `admit` does. */
  receiveSoon(bytes: number): Promise<boolean> {
    return soon(() => {
      const fits = this.fits(bytes);
      if (fits) this.setInTransit(bytes);
      return fits;
    });
  }

  /** Makes the request count as at least `bytes`. */
  cover(bytes: number): boolean {
    if (bytes <= this.#requestBytes || this.#account === undefined) return true;
    if (!this.fits(bytes)) return false;
    this.#account.requestBytes += bytes - this.#requestBytes;
    this.#requestBytes = bytes;
    this.#settle();
    return true;
  }

  /** Adds to what is kept, such as results and stored texts. */
  keep(bytes: number): boolean {
    if (!this.fits(this.#keptBytes + bytes)) return false;
    this.#keptBytes += bytes;
    this.#settle();
    return true;
  }

  /** Undoes `keep`, by default all of it. */
  release(bytes = this.#keptBytes): void {
    this.#keptBytes -= bytes;
    this.#settle();
  }

  /** Sets what is being received or sent. It is in memory already, so ask `fits` to refuse it. */
  setInTransit(bytes: number): void {
    this.#transitBytes = bytes;
    this.#settle();
  }

  /** Ends this charge, and returns one of the same size, for work that outlives the request. */
  move(): Charge {
    const moved = new Charge(this.#account, this.#owner);
    moved.setInTransit(this.#bytes);
    // The parsed request lives on, so the API server must not take it for garbage.
    moved.cover(this.#requestBytes);
    this.end();
    return moved;
  }

  end(): void {
    if (this.#account !== undefined && this.#bytes > 0) {
      this.#account.requestBytes -= this.#requestBytes;
      this.#account.add(this.#owner.user, -this.#bytes);
    }
    this.#account = undefined;
  }

  #settle(): void {
    const bytes = Math.max(this.#requestBytes, this.#keptBytes, this.#transitBytes);
    if (bytes !== this.#bytes) this.#account?.add(this.#owner.user, bytes - this.#bytes);
    this.#bytes = bytes;
  }
}

const soon = async (tryToCharge: () => boolean): Promise<boolean> => {
  for (let attempt = 0; attempt < admission.attempts; attempt++) {
    await sleep(admission.pauseMs);
    if (tryToCharge()) return true;
  }
  return false;
};

/** Counts nothing. */
export const noCharge = new Charge(undefined, { user: noUser });

/** The refusal of a request that does not fit. */
export const noMemoryError = (): CodedError =>
  new CodedError(
    'queue_full',
    'Too many large requests are in progress for node.memoryBytes; try again, with fewer at once',
  );
