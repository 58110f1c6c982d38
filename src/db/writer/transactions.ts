// Transaction control and savepoints of the writer's connection.
import {
  type Engine,
  type EngineStatement,
  noBindings,
  type SqlError,
} from '#db/sqlite/connection.ts';
import { MachineError, runInternal, statementErrorFrom } from '#db/sqlite/machine-errors.ts';

/** A reusable savepoint. */
class Savepoint {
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
export class TransactionControl {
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
