// The last step of an undo in its SQLite job: it leaves out the conflicts, tries the rest, and
// writes the script.
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { planScript } from '#db/load/plan-script.ts';
import { readScript } from '#db/load/read-script.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { applySettings, readerSettings } from '#db/storage/connection-settings.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { FileSystem } from '#io/file-system.ts';
import { readChunks } from '#io/large-file.ts';
import { type Batch, batchesOf, countActions, tablesIn } from './batches.ts';
import { type Conflict, withoutConflicts } from './net-changes.ts';
import { cannotUndo, listedConflictsMax, type UndoReport } from './report.ts';
import { readSchema, type Schema } from './schema.ts';
import { scriptSteps, scriptText } from './script.ts';
import { type TrialResult, tryScript } from './trial.ts';
import type { UndoRecorder } from './undo-recorder.ts';
import { findTriggerFault } from './virtual-tables.ts';

/** Each trial follows a chain of dependent rows by one link, and runs the whole script. */
const trialsMax = 100;
const shownCharactersMax = 120;
const seedBytes = 16;

/**
 * Replaces the replayed database at `path` with the script.
 *
 * @throws CodedError `safety_check` if the script would not be exact
 */
export const writeScript = (
  path: string,
  recorder: UndoRecorder,
  { files, clock, random }: NodeEffects,
): UndoReport => {
  using engine = openEngine(path, { readonly: false });
  applySettings(engine, readerSettings);
  // Indexes and generated columns must compute what the writer will.
  using functions = defineDeterministicFunctions(engine);
  functions.startEntry(clock.wallMs(), random.bytes(seedBytes));
  const schema = readSchema(engine);
  const { batches, conflicts, staleIndexes } = separateConflicts(engine, recorder, schema);
  const scriptPath = `${path}.sql`;
  const { request } = saveAndPlan(
    scriptPath,
    scriptText(scriptSteps(batches, schema, engine)),
    files,
  );
  files.rename(scriptPath, path);
  return {
    tables: tablesIn(batches).map((table) => ({
      name: table.name,
      ...countActions(batches, table),
    })),
    conflicts: conflicts.slice(0, listedConflictsMax).map(describeConflict),
    conflictCount: conflicts.length,
    staleIndexes,
    isLongLoad: request === undefined,
  };
};

const separateConflicts = (
  engine: Engine,
  { changes, firstIndex }: UndoRecorder,
  schema: Schema,
) => {
  let { reversals, conflicts } = changes.result(schema);
  for (let trials = 0; trials < trialsMax; trials++) {
    const batches = batchesOf(reversals);
    const tables = tablesIn(batches);
    for (const table of tables) {
      const fault = findTriggerFault(table, tables, schema);
      if (fault !== undefined)
        throw cannotUndo(changes.firstIndexIn(table.name) ?? firstIndex, fault);
    }
    const result = tryOrExplain(engine, batches, schema);
    if (result.kind === 'exact') return { batches, conflicts, staleIndexes: result.staleIndexes };
    if (result.kind === 'inexact') throw cannotUndo(firstIndex, result.reason);
    reversals = withoutConflicts(reversals, result.conflicts);
    conflicts = conflicts.concat(result.conflicts);
  }
  throw cannotUndo(firstIndex, `a conflict leads to a chain of more than ${trialsMax} others`);
};

/** A fault of the machine, such as a full disk, says nothing about the script. */
const tryOrExplain = (engine: Engine, batches: readonly Batch[], schema: Schema): TrialResult => {
  try {
    return tryScript(engine, batches, schema);
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined || /^SQLITE_(?:FULL|IOERR|NOMEM)/.test(error.code)) throw thrown;
    return { kind: 'inexact', reason: `its reversal fails with "${error.message}"` };
  }
};

/** Returns how a node will load the file. */
const saveAndPlan = (path: string, chunks: Iterable<string>, files: FileSystem) => {
  using file = files.create(path);
  let bytes = 0;
  for (const text of chunks) {
    const chunk = Buffer.from(text);
    file.write([chunk], bytes);
    bytes += chunk.length;
  }
  return planScript(readScript(readChunks(file, bytes)));
};

const describeConflict = ({ reversal: { index, table, old, now }, reason }: Conflict) => {
  const positions = table.primaryKey.length > 0 ? table.primaryKey : table.identity;
  const key = positions.map((at) => `${table.columns[at]} = ${(old ?? now)?.[at]}`).join(', ');
  return { index, table: shortened(table.name), key: shortened(key), reason: shortened(reason) };
};

const shortened = (text: string): string =>
  text.length > shownCharactersMax ? `${text.slice(0, shownCharactersMax)}...` : text;
