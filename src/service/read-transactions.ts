// Read-only transactions. Each is a snapshot in one of this API server's readers, so it neither
// waits for the writer nor holds it. Its ID names this server, and others forward its steps here.
import { LRUCache } from 'lru-cache';
import { CodedError } from '#base/errors.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { newRoutedId } from '#protocol/forward.ts';
import type { Backend, ReadSnapshot } from './backend.ts';
import { continuedId, type Ended, type Opened } from './data-request.ts';
import type { RunningRequest } from './running-requests.ts';

/** `db.transactionIdleMs` and `db.transactionTotalMs`. */
export interface TransactionLimits {
  readonly idleMs: number;
  readonly totalMs: number;
}

interface OpenTransaction {
  readonly user: string;
  readonly snapshot: ReadSnapshot;
  readonly totalTimer: NodeJS.Timeout;
  /** Runs between steps. */
  idleTimer: NodeJS.Timeout | undefined;
  /** A step lasts until its last row was sent. */
  step: RunningRequest | undefined;
}

/** The reasons of this many expired transactions are kept for their next steps. */
const reasonsMax = 10_000;

export class ReadTransactions {
  readonly #backend: Backend;
  readonly #limits: TransactionLimits;
  readonly #open = new Map<string, OpenTransaction>();
  readonly #expired = new LRUCache<string, string>({ max: reasonsMax });

  constructor(backend: Backend, limits: TransactionLimits) {
    this.#backend = backend;
    this.#limits = limits;
  }

  /** Takes over a snapshot. */
  begin(user: string, snapshot: ReadSnapshot): Opened {
    const { idleMs, totalMs } = this.#limits;
    const id = newRoutedId(this.#backend.holder, cryptoRandom);
    const reason = `it was open for ${totalMs} ms (db.transactionTotalMs)`;
    const totalTimer = setTimeout(() => this.#expire(id, reason), totalMs).unref();
    const idleTimer = this.#startIdleTimer(id);
    this.#open.set(id, { user, snapshot, totalTimer, idleTimer, step: undefined });
    return { kind: 'opened', id, idleMs, totalMs };
  }

  /** Returns the snapshot for a step, which lasts as long as `running`. @throws CodedError */
  enter(running: RunningRequest): ReadSnapshot {
    const id = continuedId(running.request);
    const transaction = this.#find(running);
    if (transaction.step === running) return transaction.snapshot;
    if (transaction.step !== undefined) {
      const message = 'another step of this transaction is running; send one at a time';
      throw new CodedError('queue_full', message);
    }
    clearTimeout(transaction.idleTimer);
    transaction.step = running;
    running.onEnd(() => {
      transaction.step = undefined;
      if (this.#open.has(id)) transaction.idleTimer = this.#startIdleTimer(id);
    });
    return transaction.snapshot;
  }

  /** Commits or rolls back, which differ only in the reply. @throws CodedError */
  end(running: RunningRequest): Ended {
    const { request } = running;
    const { step } = this.#find(running);
    step?.abort(new CodedError('transaction_ended', 'the client has ended this transaction'));
    this.#close(continuedId(request));
    return { kind: request.kind === 'transaction-commit' ? 'committed' : 'rolled-back' };
  }

  /** An ID is valid only for the user who began the transaction. */
  #find(running: RunningRequest): OpenTransaction {
    const transactionId = continuedId(running.request);
    const transaction = this.#open.get(transactionId);
    if (transaction?.user === running.caller.user) return transaction;
    const reason = this.#expired.get(transactionId);
    if (reason !== undefined) throw expiryError(running, reason);
    const message = 'no such read-only transaction is open: it was ended, or its node restarted';
    throw new CodedError('transaction_ended', message);
  }

  #startIdleTimer(id: string): NodeJS.Timeout {
    const { idleMs } = this.#limits;
    const reason = `it was idle for ${idleMs} ms (db.transactionIdleMs)`;
    return setTimeout(() => this.#expire(id, reason), idleMs).unref();
  }

  #expire(id: string, reason: string): void {
    const step = this.#open.get(id)?.step;
    step?.abort(expiryError(step, reason));
    this.#close(id);
    this.#expired.set(id, reason);
  }

  #close(id: string): void {
    const transaction = this.#open.get(id);
    if (transaction === undefined) return;
    this.#open.delete(id);
    clearTimeout(transaction.idleTimer);
    clearTimeout(transaction.totalTimer);
    this.#backend.closeSnapshot(transaction.snapshot.id);
  }
}

/** Hrana has an error code of its own for a transaction that ran out of time. */
const expiryError = ({ options }: RunningRequest, reason: string): CodedError =>
  new CodedError(
    options.isStream === true ? 'timeout' : 'transaction_ended',
    `the read-only transaction was ended, because ${reason}`,
  );
