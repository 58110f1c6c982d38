// The statistics that an ANALYZE has left in the file, by which SQLite plans.
import type { Engine } from './connection.ts';
import { ofMachine } from './machine-errors.ts';

/** Whether there has been an ANALYZE. */
export const hasStatistics = (engine: Engine): boolean =>
  engine.value("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_stat1'") !== undefined;

/** Behind an ALTER TABLE SQLite reads all of the schema again, and its statistics. */
const reloadText = `CREATE TABLE _stockade_trial (a); ALTER TABLE _stockade_trial ADD b;
  DROP TABLE _stockade_trial`;

/**
 * Loads them as a new connection would, within a transaction that will be undone. `ANALYZE
 * sqlite_schema` would keep the size of a table whose index is gone.
 *
 * @throws MachineError
 */
export const loadStatistics = (engine: Engine): void => {
  ofMachine(() => {
    if (hasStatistics(engine)) engine.execute(reloadText);
  });
};
