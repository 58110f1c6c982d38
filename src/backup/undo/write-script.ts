// The last step of an undo in its SQLite job: it leaves out the conflicts, tries the rest, and
// writes the script.

import { invariant } from '#base/invariant.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { readChunks } from '#base/io/large-file.ts';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { planScript } from '#db/load/plan-script.ts';
import { readScript } from '#db/load/read-script.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { applySettings, readerSettings } from '#db/storage/connection-settings.ts';
import { type Batch, batchesOf, countActions, tablesIn } from './batches.ts';
import { suggestColumns } from './kept-columns.ts';
import { type Conflict, withoutConflicts } from './net-changes.ts';
import { cannotUndo, listedConflictsMax, type UndoReport } from './report.ts';
import { readSchema, type Schema, shownKeyOf, type Table } from './schema.ts';
import { scriptSteps, scriptText, type UndoPlan } from './script.ts';
import { type TrialResult, tryScript } from './trial.ts';
import type { UndoRecorder } from './undo-recorder.ts';
import {
  describeOutdated,
  findTriggerFaults,
  indexTriggersOn,
  untrackedTargets,
} from './virtual-tables.ts';

/** Each trial follows a chain of dependent rows by one link, and runs the whole script. */
const chainLinksMax = 100;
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
  const changed = recorder.changes.changedTables(schema);
  recorder.kept.check(changed, schema);
  recorder.added.check();
  const { plan, reversals, conflicts, untracked, staleIndexes } = separateConflicts(
    engine,
    recorder,
    schema,
  );
  const { batches } = plan;
  const scriptPath = `${path}.sql`;
  const { fitsEntry } = saveAndPlan(
    scriptPath,
    scriptText(scriptSteps(plan, schema, engine)),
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
    untracked: [...untracked, ...recorder.untracked].slice(0, listedConflictsMax),
    kept: recorder.kept.count(changed, reversals),
    suggestedColumns: suggestColumns(conflicts, changed, schema),
    unfilledColumns: recorder.added.findUnfilled(
      engine,
      conflicts.map(({ reversal }) => reversal),
    ),
    staleIndexes,
    isLongLoad: !fitsEntry,
  };
};

const separateConflicts = (
  engine: Engine,
  { changes, firstIndex }: UndoRecorder,
  schema: Schema,
) => {
  let { reversals, conflicts } = changes.result(schema, engine);
  /** The errors of the triggers that maintain virtual tables, by the name of their table. */
  const indexErrors = new Map<string, string>();
  // Each trial that fails leaves out a row, or turns off the triggers of a table.
  for (let trials = 1; ; trials++) {
    const plan = { batches: batchesOf(reversals), unindexed: new Set(indexErrors.keys()) };
    const result = tryOrExplain(engine, plan, schema);
    if (result.kind === 'inexact') throw cannotUndo(firstIndex, result.reason);
    if (result.kind === 'exact') {
      const untracked = [
        ...describeVirtualTables(tablesIn(plan.batches), indexErrors, schema),
        ...result.newlyStale.map((name) =>
          describeOutdated([name], 'it would differ from its table'),
        ),
        ...changes.findUncomparedKeys(reversals, schema),
      ];
      return { plan, reversals, conflicts, untracked, staleIndexes: result.stillStale };
    }
    if (result.kind === 'index-fails') {
      invariant(!indexErrors.has(result.table.name), 'a trigger that is off does not fail');
      indexErrors.set(result.table.name, result.message);
      continue;
    }
    const found =
      trials < chainLinksMax ? result.conflicts : withTheirBatches(result.conflicts, plan.batches);
    reversals = withoutConflicts(reversals, found);
    conflicts = conflicts.concat(found);
  }
};

/** Cuts a long chain short, by leaving out all rows that change in the same way as its links. */
const withTheirBatches = (
  conflicts: readonly Conflict[],
  batches: readonly Batch[],
): readonly Conflict[] => {
  const reasons = new Map(conflicts.map(({ reversal, reason }) => [reversal, reason]));
  const otherwise = `it may belong to a chain of more than ${chainLinksMax} conflicts`;
  return batches
    .filter(({ reversals }) => reversals.some((reversal) => reasons.has(reversal)))
    .flatMap(({ reversals }) => reversals)
    .map((reversal) => ({ reversal, reason: reasons.get(reversal) ?? otherwise }));
};

const describeVirtualTables = (
  tables: readonly Table[],
  indexErrors: ReadonlyMap<string, string>,
  schema: Schema,
): readonly string[] =>
  tables.flatMap((table) => {
    const faults = findTriggerFaults(table, tables, schema);
    const message = indexErrors.get(table.name);
    if (message === undefined) return faults;
    const names = indexTriggersOn(table, schema).flatMap(({ sql }) =>
      untrackedTargets(sql, schema),
    );
    const reason = `the triggers of ${table.name} stay off, because they fail with "${shortened(message)}"`;
    return [...faults, describeOutdated(names, reason)];
  });

/** A fault of the machine, such as a full disk, says nothing about the script. */
const tryOrExplain = (engine: Engine, plan: UndoPlan, schema: Schema): TrialResult => {
  try {
    return tryScript(engine, plan, schema);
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
  const key = shownKeyOf(table)
    .map((at) => `${table.columns[at]} = ${(old ?? now)?.[at]}`)
    .join(', ');
  return { index, table: shortened(table.name), key: shortened(key), reason: shortened(reason) };
};

const shortened = (text: string): string =>
  text.length > shownCharactersMax ? `${text.slice(0, shownCharactersMax)}...` : text;
