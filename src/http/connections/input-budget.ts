// Bounds the time that parsing input takes in one turn of the event loop.
//
// Input costs by the object, not the byte: 60 KB can be 10,000 chunks or frames. A limit for each
// connection is not enough either, because thousands can send at the same moment. So each user has
// one budget for all of its connections, and all connections without a login share another. When a
// budget is used up, its connections are not read for a while, and their input stays in the kernel.
// Nothing is refused, so an honest client is at worst slowed down.
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { RoundRobin } from '#base/io/round-robin.ts';
import type { InputMeter } from '#security/tls/handshake-checks.ts';
import { takeInputMeter } from '#security/tls/secure-context.ts';
import { holdInput, releaseInput } from '#security/tls/socket-input.ts';

/** Estimates of the CPU time for each kind of input, in microseconds. */
export const inputCostUs = {
  /** Before a login, every TLS record passes through handshake-checks.ts, even an empty one. */
  meteredByte: 1 / 64,
  record: 4,
  byte: 1 / 512,
  bodyChunk: 4,
  pipelinedRequest: 64,
  upgrade: 256,
  frame: 32,
} as const;

const unauthenticatedTurnUs = 2000;
const userTurnUs = 16_000;
/** No event tells which of the waiting connections have input, so this many are tried in a turn. */
const triedPerTurn = 64;

/** The budgets of one API server. */
export class InputBudgets {
  readonly #unauthenticated = new InputBudget(unauthenticatedTurnUs);
  /** Bounded by the users of the auth file. */
  readonly #byUser = new Map<string, InputBudget>();
  readonly #bySocket = new WeakMap<Socket, InputBudget>();
  readonly #meters = new WeakMap<Socket, InputMeter>();

  /**
   * Adds a connection without a login. Call it during 'secureConnection', after Node has attached
   * its HTTP parser: after the next handshake, the meter of this one can no longer be found.
   * @param source the result of `sourceOf`. Connections of one source share their turns.
   */
  add(socket: TLSSocket, source: string): void {
    this.#assign(socket, source, this.#unauthenticated);
    socket.once('close', () => this.#bySocket.get(socket)?.remove(socket));
    onParsedRecord(socket, (bytes) => this.spendOnRecord(socket, bytes));
    const meter = takeInputMeter(socket, (bytes) =>
      this.spend(socket, bytes * inputCostUs.meteredByte),
    );
    if (meter !== undefined) this.#meters.set(socket, meter);
  }

  /** Moves a connection to the budget of a user. */
  recordLogin(socket: Socket, source: string, user: string): void {
    this.#meters.get(socket)?.end();
    this.#meters.delete(socket);
    const budget = this.#byUser.get(user) ?? new InputBudget(userTurnUs);
    this.#byUser.set(user, budget);
    this.#assign(socket, source, budget);
  }

  /** Charges input that has been read. See `inputCostUs`. */
  spend(socket: Socket, costUs: number): void {
    this.#bySocket.get(socket)?.spend(socket, Math.ceil(costUs));
  }

  /** Charges the decrypted content of one TLS record. */
  spendOnRecord(socket: Socket, bytes: number): void {
    this.spend(socket, inputCostUs.record + bytes * inputCostUs.byte);
  }

  isUsedUp(socket: Socket): boolean {
    return this.#bySocket.get(socket)?.isUsedUp === true;
  }

  #assign(socket: Socket, source: string, budget: InputBudget): void {
    if (socket.destroyed) return;
    this.#bySocket.get(socket)?.remove(socket);
    this.#bySocket.set(socket, budget);
    budget.add(socket, source);
  }
}

/**
 * Node's HTTP parser reads directly from the socket's handle, and has no event for blank lines,
 * chunk extensions or a part of a header. This wraps the private callback that follows each record.
 */
const onParsedRecord = (socket: Socket, listener: (bytes: number) => void): void => {
  const parser = Reflect.get(socket, 'parser');
  const slot = parser.constructor.kOnExecute;
  const onExecute = parser[slot];
  parser[slot] = (bytesOrError: number | Error): void => {
    if (typeof bytesOrError === 'number') listener(bytesOrError);
    onExecute(bytesOrError);
  };
};

/** One budget. A turn can exceed it by two reads, because a read cannot be interrupted. */
class InputBudget {
  readonly #turnUs: number;
  readonly #sources = new Map<Socket, string>();
  /** The connections that are being read. */
  readonly #reading = new Set<Socket>();
  /** The others, and those being tried, which keep their place in case they are not reached. */
  readonly #waiting = new RoundRobin<Socket>();
  #tried: readonly Socket[] = [];
  /** It is read in this turn even if others use up the budget, so every address makes progress. */
  #first: Socket | undefined;
  #spentUs = 0;
  #isEndScheduled = false;

  constructor(turnUs: number) {
    this.#turnUs = turnUs;
  }

  get isUsedUp(): boolean {
    return this.#spentUs > this.#turnUs;
  }

  add(socket: Socket, source: string): void {
    this.#sources.set(socket, source);
    if (this.isUsedUp) this.#hold(socket);
    else this.#reading.add(socket);
  }

  remove(socket: Socket): void {
    this.#sources.delete(socket);
    this.#reading.delete(socket);
    this.#waiting.delete(socket);
    releaseInput(socket, this);
  }

  spend(socket: Socket, costUs: number): void {
    this.#spentUs += costUs;
    // Small amounts carry over to later turns, so that an ordinary request schedules nothing.
    if (this.#spentUs < this.#turnUs / 8) return;
    this.#scheduleEnd();
    if (this.#reading.has(socket)) this.#waiting.delete(socket);
    if (!this.isUsedUp) return;
    for (const other of this.#reading)
      if (other !== this.#first || other === socket) this.#hold(other);
  }

  #hold(socket: Socket): void {
    holdInput(socket, this);
    this.#reading.delete(socket);
    this.#waiting.add(this.#sources.get(socket) ?? '', socket);
  }

  #release(socket: Socket): void {
    releaseInput(socket, this);
    this.#reading.add(socket);
  }

  #scheduleEnd(): void {
    if (this.#isEndScheduled) return;
    this.#isEndScheduled = true;
    setImmediate(() => this.#endTurn());
  }

  #endTurn(): void {
    if (this.isUsedUp) {
      // A pause as long as the work leaves about half of the time to everything else.
      setTimeout(() => this.#beginTurn(), this.#spentUs / 1000);
      return;
    }
    for (const socket of this.#tried) this.#waiting.delete(socket);
    this.#beginTurn();
  }

  #beginTurn(): void {
    this.#spentUs = 0;
    this.#isEndScheduled = false;
    this.#first = this.#waiting.shift();
    this.#tried = this.#waiting.items().slice(0, triedPerTurn);
    if (this.#first === undefined) return;
    for (const socket of [this.#first, ...this.#tried]) this.#release(socket);
    this.#scheduleEnd();
  }
}
