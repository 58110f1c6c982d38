// The savepoints of one session. The user's BEGIN and SAVEPOINT, an atomic request or step, and a
// write that may have to be undone each get one of SQLite's, inside the writer's transaction.
import { SchemaPrefix } from './schema-prefix.ts';
import type { TransactionControl } from './transactions.ts';

/** A point to roll back to. */
export interface Level {
  /** The user's name for it; undefined for BEGIN and for the session's own. */
  readonly name: string | undefined;
  /** Of SQLite's savepoint, counted from 1. */
  readonly depth: number;
  /** `SchemaPrefix.length` when it was opened. */
  readonly prefixLength: number;
  readonly restoreState: () => void;
}

export interface SavepointStackOptions {
  /** One level surrounds the session, as for an atomic request or an interactive transaction. */
  readonly hasOuter: boolean;
  /** Called when a level opens. Its result is called after each rollback to that level. */
  readonly saveState: () => () => void;
}

/** Where an atomic request or step began. */
interface AtomicStart {
  readonly level: Level;
  readonly userLevels: readonly Level[];
}

/** Every method may throw MachineError. */
export class SavepointStack {
  /** The session adds to it, and each rollback shortens it. */
  readonly prefix = new SchemaPrefix();
  readonly #transactions: TransactionControl;
  readonly #saveState: () => () => void;
  readonly #outer: Level | undefined;
  /** The user's transaction and savepoints, outermost first. */
  #userLevels: Level[] = [];
  #atomicStart: AtomicStart | undefined;
  /** How many savepoints SQLite has open for this session. */
  #depth = 0;

  constructor(transactions: TransactionControl, { hasOuter, saveState }: SavepointStackOptions) {
    this.#transactions = transactions;
    this.#saveState = saveState;
    this.#outer = hasOuter ? this.open() : undefined;
  }

  get userLevels(): readonly Level[] {
    return this.#userLevels;
  }

  /** The user's BEGIN or SAVEPOINT is in effect. */
  get hasUserLevels(): boolean {
    return this.#userLevels.length > 0;
  }

  /** The user's BEGIN, or the SAVEPOINT that took its place. */
  get firstUserLevel(): Level | undefined {
    return this.#userLevels[0];
  }

  /** Each statement is a transaction of its own. */
  get isAutocommit(): boolean {
    return this.outermost === undefined;
  }

  /** The start of the open transaction. */
  get outermost(): Level | undefined {
    return this.#outer ?? this.#userLevels[0];
  }

  /** Opens a level that lasts until `releaseUnused`. */
  open(name?: string): Level {
    this.#depth += 1;
    this.#transactions.nested(this.#depth).begin();
    const prefixLength = this.prefix.length;
    return { name, depth: this.#depth, prefixLength, restoreState: this.#saveState() };
  }

  /** The user's SAVEPOINT, or BEGIN if there is no name. */
  push(name?: string): void {
    this.#userLevels.push(this.open(name));
  }

  /** The user's innermost savepoint of this name. */
  find(name: string): Level | undefined {
    return this.#userLevels.findLast((level) => level.name === name);
  }

  /** Undoes everything since `level` was opened, including later levels. It stays open itself. */
  rollBackTo(level: Level): void {
    this.#transactions.nested(level.depth).rollBack();
    this.#depth = level.depth;
    this.#forgetFrom(level.depth + 1);
    this.prefix.rollBackTo(level.prefixLength);
    level.restoreState();
  }

  /** Forgets a level of the user and all later ones. SQLite keeps them until `releaseUnused`. */
  release(level: Level): void {
    this.#forgetFrom(level.depth);
  }

  /** Undoes and ends the user's transaction, if there is one. */
  rollBackUserLevels(): void {
    const [first] = this.#userLevels;
    if (first === undefined) return;
    this.rollBackTo(first);
    this.release(first);
    this.releaseUnused();
  }

  /** Marks the start of an atomic request, which is the outer level, or of an atomic step. */
  startAtomic(kind: 'request' | 'step'): void {
    const level = (kind === 'request' ? this.#outer : undefined) ?? this.open();
    this.#atomicStart = { level, userLevels: [...this.#userLevels] };
  }

  /** An atomic step has rolled back past its own start, and that cannot be undone. */
  get hasLostAtomicStart(): boolean {
    return this.#atomicStart !== undefined && this.#atomicStart.level.depth > this.#depth;
  }

  /** Returns to `startAtomic`, with the user's levels of that time. False if it was not called. */
  undoAtomic(): boolean {
    if (this.#atomicStart === undefined) return false;
    this.rollBackTo(this.#atomicStart.level);
    this.#userLevels = [...this.#atomicStart.userLevels];
    return true;
  }

  /** Ends a request or a step, whether or not it was atomic. */
  endCommand(): void {
    this.#atomicStart = undefined;
    this.releaseUnused();
  }

  /** Releases SQLite's savepoints above the innermost one that can still be rolled back to. */
  releaseUnused(): void {
    const innermost = this.#userLevels.at(-1) ?? this.#outer;
    const needed = Math.max(innermost?.depth ?? 0, this.#atomicStart?.level.depth ?? 0);
    if (this.#depth > needed) this.#transactions.nested(needed + 1).end(true);
    this.#depth = needed;
  }

  /** Releases all savepoints, and keeps their work. Call it last, if a transaction is open. */
  close(): void {
    this.#transactions.nested(1).end(true);
  }

  /** It visits only the levels that end, however many lie beneath them. */
  #forgetFrom(depth: number): void {
    this.#userLevels.length = this.#userLevels.findLastIndex((level) => level.depth < depth) + 1;
  }
}
