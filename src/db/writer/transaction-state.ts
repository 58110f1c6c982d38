// The writer's transaction, and the log position that is stored with it. No transaction begins
// unless the database is where this writer left it, and none commits without its position.
import {
  type Engine,
  type EngineStatement,
  noBindings,
  type SqlError,
} from '#db/sqlite/connection.ts';
import { MachineError, runInternal, statementErrorFrom } from '#db/sqlite/machine-errors.ts';
import { OutcomeChain } from '#db/storage/outcome-chain.ts';
import type { Position, PositionStore } from '#db/storage/position.ts';
import { invariant } from '#invariant.ts';
import { IdempotencyStore } from './idempotency.ts';
import type { CommittedEntry } from './writer.ts';

/** Where an entry is in the log. */
export type EntryPosition = Pick<CommittedEntry, 'index' | 'term'>;

/** The transaction state of one writer. */
export class TransactionState {
  readonly store: PositionStore;
  readonly transactions: Transactions;
  readonly idempotency: IdempotencyStore;
  /** The outcomes of the current entry. */
  chain = new OutcomeChain();
  readonly #epoch: number;
  #committed: Position;
  #position: Position;

  constructor(engine: Engine, store: PositionStore, epoch: number) {
    this.store = store;
    this.transactions = new Transactions(engine);
    this.idempotency = new IdempotencyStore(engine);
    this.#epoch = epoch;
    this.#committed = store.read();
    this.#position = this.#committed;
  }

  /** The position within the open transaction. */
  get position(): Position {
    return this.#position;
  }

  get committed(): Position {
    return this.#committed;
  }

  get isOpen(): boolean {
    return this.transactions.open;
  }

  /** @throws MachineError; InvariantError if another writer has taken this file over */
  begin(): void {
    this.transactions.begin();
    const fence = this.store.readFence();
    invariant(
      fence.index === this.#committed.index && fence.epoch === this.#epoch,
      'the stored position matches the position in memory',
    );
  }

  /** Advances within the open transaction. */
  moveTo(position: Position): void {
    this.#position = position;
  }

  /** Stores the position and commits. Returns false if that had to be forced past a foreign key. */
  commit(): boolean {
    this.store.write(this.#position);
    const isClean = this.transactions.commit();
    this.#committed = this.#position;
    return isClean;
  }

  rollback(): void {
    this.transactions.rollback();
    this.#position = this.#committed;
  }

  /** Makes `entry` the current one, with the outcomes that it has so far. */
  startEntry(entry: EntryPosition, chain = new OutcomeChain()): void {
    invariant(entry.index === this.#position.index + 1, 'entries are applied in order');
    this.chain = chain;
  }

  /** The position after the current entry. */
  positionAfter(
    { index, term }: EntryPosition,
    { timeMs, clusterTimeMs }: Pick<Position, 'timeMs' | 'clusterTimeMs'>,
    schemaChanged: boolean,
  ): Position {
    return {
      index,
      term,
      timeMs,
      clusterTimeMs,
      schemaIndex: schemaChanged ? index : this.#position.schemaIndex,
      chain: this.chain.link(this.#position.chain, index),
    };
  }
}

/** A reusable savepoint. */
export class Savepoint {
  readonly #savepoint: EngineStatement;
  readonly #release: EngineStatement;
  readonly #rollbackTo: EngineStatement;

  constructor(engine: Engine, name: string) {
    this.#savepoint = engine.prepare(`SAVEPOINT ${name}`);
    this.#release = engine.prepare(`RELEASE ${name}`);
    this.#rollbackTo = engine.prepare(`ROLLBACK TO ${name}`);
  }

  /** @throws MachineError, like every method here */
  begin(): void {
    run(this.#savepoint);
  }

  /** Makes virtual tables write their buffered rows, and returns their error, if any. */
  flush(): SqlError | undefined {
    try {
      this.#savepoint.run(noBindings);
    } catch (thrown) {
      return statementErrorFrom(thrown);
    }
    run(this.#release);
    return undefined;
  }

  /** Rolls back to the savepoint without releasing it. */
  rollBack(): void {
    run(this.#rollbackTo);
  }

  /** Releases the savepoint, after rolling back unless `keep` is set. */
  end(keep: boolean): void {
    if (!keep) run(this.#rollbackTo);
    run(this.#release);
  }
}

/** Deeper savepoints are prepared for each use. */
const cachedDepthMax = 32;

/** Transaction control of one connection. */
export class Transactions {
  /** Surrounds one statement. */
  readonly statement: Savepoint;
  readonly #nested: Savepoint[] = [];
  readonly #engine: Engine;
  readonly #begin: EngineStatement;
  readonly #commit: EngineStatement;

  constructor(engine: Engine) {
    this.statement = new Savepoint(engine, 'statement');
    this.#engine = engine;
    this.#begin = engine.prepare('BEGIN IMMEDIATE');
    this.#commit = engine.prepare('COMMIT');
  }

  get open(): boolean {
    return this.#engine.inTransaction;
  }

  /** @throws MachineError */
  begin(): void {
    run(this.#begin);
  }

  /** A session's savepoint at this depth, counted from 1. Users' names never reach SQLite. */
  nested(depth: number): Savepoint {
    const savepoint = this.#nested[depth] ?? new Savepoint(this.#engine, `level${depth}`);
    if (depth <= cachedDepthMax) this.#nested[depth] = savepoint;
    return savepoint;
  }

  /**
   * Raft has committed the entries, so no statement may fail this. Should the probe have missed a
   * violated foreign key, the commit is forced and false is returned.
   *
   * @throws MachineError
   */
  commit(): boolean {
    try {
      this.#commit.run(noBindings);
      return true;
    } catch (thrown) {
      const error = statementErrorFrom(thrown);
      if (error.code !== 'SQLITE_CONSTRAINT_FOREIGNKEY') throw new MachineError(error);
    }
    // This clears SQLite's count of violations.
    this.#engine.execute('PRAGMA defer_foreign_keys = OFF');
    run(this.#commit);
    return false;
  }

  /** Does nothing if no transaction is open. */
  rollback(): void {
    if (this.#engine.inTransaction) this.#engine.execute('ROLLBACK');
  }
}

const run = (statement: EngineStatement): void => {
  runInternal(() => {
    statement.run(noBindings);
  });
};
