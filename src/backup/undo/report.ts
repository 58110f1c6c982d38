// What the SQLite job of an undo is asked, and what it tells its parent: a report, or a refusal.
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { fields, flag, type Message, text, texts } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';

export interface UndoRequest {
  /** The entries to undo, ascending. */
  readonly indexes: readonly number[];
  /** See `KeptColumns`. */
  readonly keptColumns: readonly string[];
  readonly fills: readonly Fill[];
}

/** The value that returning rows get in a column that was added while they were gone. */
export interface Fill {
  /** `column` for all tables that have it, or `table.column`. */
  readonly name: string;
  /** A literal of SQL. */
  readonly value: string;
}

/** Further conflicts are only counted, so that a report fits one message. */
export const listedConflictsMax = 10_000;

export const undoReportSchema = fields({
  /** The number of rows that the script changes, by table. */
  tables: Type.Array(fields({ name: text, inserts: count(), updates: count(), deletes: count() })),
  /** The rows that it leaves out. `index` is the first chosen entry that changed the row. */
  conflicts: Type.Array(fields({ index: count(), table: text, key: text, reason: text }), {
    maxItems: listedConflictsMax,
  }),
  conflictCount: count(),
  /** The conflicts that are not rows: each describes what could not be compared or reversed. */
  untracked: texts,
  /** The number of rows that keep the value of a chosen entry, by kept column. */
  kept: Type.Array(fields({ table: text, column: text, rows: count() })),
  /** Columns that would resolve conflicts if they were kept too. */
  suggestedColumns: texts,
  /** As `table.column`: added columns that are NOT NULL, and lack a value in a conflict. */
  unfilledColumns: texts,
  /** Full-text indexes that differ from their content, both with and without the script. */
  staleIndexes: texts,
  /** The script is too long for one write request; see docs/internals/formats.md#loads. */
  isLongLoad: flag,
});

export type UndoReport = Message<typeof undoReportSchema>;

/** The error for writes that cannot be reversed exactly. `index` is the first of them. */
export const cannotUndo = (index: number, reason: string): CodedError =>
  new CodedError('safety_check', `entry ${index} cannot be undone: ${reason}`, {
    hint: `Leave it out with --except ${index}, or copy rows or a column back from: stockade restore --before ${index} --output FILE. See "Copy data back" in docs/guides/undo.md.`,
  });
