// Writes the SQL that reverses some archived writes; see docs/internals/architecture.md#undo. This
// process chooses and downloads the entries, and a SQLite job does the rest.
import { type ArchivedStatement, writeIn } from '#backup/archive/history.ts';
import { readEntries } from '#backup/archive/segments.ts';
import { type WriteConditions, WriteFilter } from '#backup/archive/write-filter.ts';
import { type ReplayOptions, replayInJob } from '#backup/restore/replay.ts';
import { planRestore, type RestoreTarget, selectRuns } from '#backup/restore/target.ts';
import type { Catalog, Run } from '#backup/store/catalog.ts';
import type { Segment } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { parseText } from '#db/sql/statement-text.ts';
import type { CommandKind } from '#protocol/command-kind.ts';
import { cannotUndo, type Fill, type UndoReport } from './report.ts';

/** Which writes to undo. */
export interface UndoChoice {
  /** If empty, all entries that meet the conditions. */
  readonly indexes: readonly number[];
  readonly conditions: WriteConditions;
  readonly except: readonly number[];
  /** See `KeptColumns`. */
  readonly keptColumns: readonly string[];
  readonly fills?: readonly Fill[] | undefined;
}

interface ChosenWrites {
  /** The entries to reverse, ascending. */
  readonly indexes: readonly number[];
  /** Entries that are left out, because only some of their writing statements match. */
  readonly partial: readonly number[];
  /** See `WriteFilter.untraced`. */
  readonly untraced: number;
}

export interface UndoResult extends ChosenWrites {
  /** Absent if no entry was chosen. There is no file then. */
  readonly replay?: {
    readonly report: UndoReport;
    /** The end of the archive; see `RestoredDatabase`. */
    readonly index: number;
    readonly timeMs: number;
    readonly otherEngines: readonly string[];
  };
}

/**
 * Writes the script to `options.path`. The script leaves out conflicts and partial matches, so the
 * caller must decide whether to keep it.
 *
 * @throws CodedError `safety_check` for what cannot be reversed, `not_found`, or as a restore
 */
export const runUndo = async (
  catalog: Catalog,
  target: Pick<RestoreTarget, 'cluster' | 'timeline'>,
  choice: UndoChoice,
  options: ReplayOptions,
): Promise<UndoResult> => {
  const newest = await planRestore(options, catalog, target);
  const chosen = await chooseWrites(selectRuns(catalog, target), newest.run, choice, options);
  const [firstIndex] = chosen.indexes;
  if (firstIndex === undefined) return chosen;
  const backup = newest.run.backups.findLast(({ index }) => index < firstIndex);
  if (backup === undefined) throw outOfReach(firstIndex, 'the store has no backup from before it');
  await using job = options.startSqlite({ directory: `${options.path}.replay` });
  const request = {
    indexes: chosen.indexes,
    keptColumns: choice.keptColumns,
    fills: choice.fills ?? [],
  };
  const { end } = await replayInJob(job, { ...newest, backup }, options, request);
  const report = await job.calls.writeUndo(job.path);
  await job.moveResult(options.path);
  return { ...chosen, replay: { ...end, report } };
};

/** Whether a write can change a row. Neither VACUUM nor the cluster's ANALYZE does. */
const changesRows: Readonly<Record<CommandKind, boolean>> = {
  sql: true,
  'load-step': true,
  maintenance: false,
};

/** Searches all runs, as `history` does, so that a match before a gap is not overlooked. */
const chooseWrites = async (
  runs: readonly Run[],
  newest: Run,
  choice: UndoChoice,
  options: ReplayOptions,
): Promise<ChosenWrites> => {
  const filter = new WriteFilter(choice.conditions);
  const [named, except] = [new Set(choice.indexes), new Set(choice.except)];
  const mayMatch = (segment: Segment): boolean =>
    named.size === 0
      ? filter.overlaps(segment)
      : choice.indexes.some((index) => segment.firstIndex <= index && index <= segment.lastIndex);
  const segments = new Set([...runs, newest].flatMap((run) => run.segments).filter(mayMatch));
  const reachable = new Set(newest.segments);
  const [whole, partial] = [new Set<number>(), new Set<number>()];
  for await (const { write, segment } of readWrites([...segments], options)) {
    const { index, user, statements } = write;
    // A filter chooses neither a VACUUM nor the cluster's own writes, which have no user.
    const isCandidate = named.size > 0 ? named.has(index) : user !== '' && changesRows[write.kind];
    if (!isCandidate || except.has(index) || filter.select(write).length === 0) continue;
    if (!reachable.has(segment)) {
      const place = `timeline ${segment.timeline} of cluster ${segment.cluster}`;
      throw outOfReach(index, `it is in ${place}, and a gap separates it from the newest state`);
    }
    const isWhole = statements.flatMap(writingParts).every((part) => filter.matches(part));
    (isWhole ? whole : partial).add(index);
  }
  const missing = choice.indexes.find((index) => !whole.has(index) && !except.has(index));
  if (missing !== undefined) {
    throw new CodedError('not_found', `the archive has no write with the index ${missing}`, {
      hint: 'Find the index with stockade history.',
    });
  }
  const indexes = [...whole].sort((left, right) => left - right);
  return { indexes, partial: [...partial], untraced: filter.untraced };
};

async function* readWrites(segments: readonly Segment[], options: ReplayOptions) {
  for (const [done, segment] of segments.entries()) {
    options.onProgress({ phase: 'searching', done, total: segments.length });
    for await (const entries of readEntries(options, [segment], 0, segment.lastIndex)) {
      for (const write of entries.map(writeIn)) if (write !== undefined) yield { write, segment };
    }
  }
}

/** A text may hold several statements. Reads and transaction control need not match a filter. */
const writingParts = (statement: ArchivedStatement): readonly ArchivedStatement[] => {
  const { statements } = parseText(statement.sql);
  return statements
    .filter(({ access }) => access !== 'read' && access !== 'connection')
    .map(({ text }) => (statements.length === 1 ? statement : { ...statement, sql: text }));
};

const outOfReach = (index: number, reason: string): CodedError =>
  new CodedError('safety_check', cannotUndo(index, reason).message, {
    hint: 'Choose later writes, with --since, --cluster or --timeline. For earlier data, use stockade restore --before.',
  });
