// Turns of interactive transactions at the writer: one run or commit at a time, in order, and over
// time no more than their share of its time, so that they cannot hold up what others write. While
// one transaction is exclusive, only what it does gets a turn.
import { transactionBurstMs, transactionSharePercent, transactionTurnsMax } from '#limits.ts';

const share = transactionSharePercent / 100;

/** What waits for its turn. */
export interface Turn {
  /** It is its turn. Calls `over` once, with the milliseconds of the writer that it has used. */
  readonly run: (over: (usedMs: number) => void) => void;
  /** Of the exclusive transaction. */
  readonly exclusive: boolean;
}

/** All turns of a node. */
export class WriterTurns {
  readonly #now: () => number;
  readonly #waiting: Turn[] = [];
  #first: Turn | undefined;
  #busy = false;
  #reserved = false;
  #timer: NodeJS.Timeout | undefined;
  /** Milliseconds that may be used at once; it grows with time, to a bound. */
  #creditMs = transactionBurstMs;
  #creditedMs: number;

  /** `now` is a monotonic clock, milliseconds. */
  constructor(now: () => number) {
    this.#now = now;
    this.#creditedMs = now();
  }

  /** Takes a place in the queue; false: there is none left, but for the exclusive transaction. */
  take(turn: Turn): boolean {
    if (this.#waiting.length >= transactionTurnsMax && !turn.exclusive) return false;
    this.#waiting.push(turn);
    this.#next();
    return true;
  }

  /** Before all but the exclusive transaction, for who keeps to a share of its own. */
  takeFirst(run: Turn['run']): void {
    this.#first = { run, exclusive: false };
    this.#waiting.unshift(this.#first);
    this.#next();
  }

  /** From now on, or not any longer, only the exclusive transaction gets turns. */
  reserve(reserved: boolean): void {
    this.#reserved = reserved;
    this.#next();
  }

  /** Nobody waits for the time that is owed. */
  stop(): void {
    clearTimeout(this.#timer);
  }

  #next(): void {
    if (this.#busy) return;
    if (this.#reserved) {
      // Everybody's writes wait for it: it does not wait until its share of the time has come.
      this.#run(this.#waiting.findIndex(({ exclusive }) => exclusive));
      return;
    }
    if (this.#waiting.length === 0) return;
    if (this.#waiting[0] === this.#first) {
      this.#run(0);
      return;
    }
    if (this.#timer !== undefined) return;
    this.#credit();
    if (this.#creditMs <= 0) {
      const waitMs = Math.ceil(-this.#creditMs / share) + 1;
      this.#timer = setTimeout(() => {
        this.#timer = undefined;
        this.#next();
      }, waitMs);
      this.#timer.unref();
      return;
    }
    this.#run(0);
  }

  #run(at: number): void {
    const [turn] = at < 0 ? [] : this.#waiting.splice(at, 1);
    if (turn === undefined) return;
    this.#busy = true;
    turn.run((usedMs) => {
      this.#busy = false;
      this.#creditMs -= usedMs;
      this.#next();
    });
  }

  #credit(): void {
    const now = this.#now();
    const earnedMs = (now - this.#creditedMs) * share;
    this.#creditMs = Math.min(transactionBurstMs, this.#creditMs + earnedMs);
    this.#creditedMs = now;
  }
}
