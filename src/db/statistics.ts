// The statistics that an ANALYZE has left in the file, by which SQLite plans.
import type { Engine } from './engine.ts';
import { MachineError, statementErrorFrom } from './machine-errors.ts';

/** Whether there has been an ANALYZE. */
export const hasStatistics = (engine: Engine): boolean =>
  engine.value("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_stat1'") !== undefined;

/** Loads them, also within a transaction; statements are planned anew. @throws MachineError */
export const loadStatistics = (engine: Engine): void => {
  try {
    if (hasStatistics(engine)) engine.execute('ANALYZE sqlite_schema');
  } catch (thrown) {
    throw new MachineError(statementErrorFrom(thrown));
  }
};
