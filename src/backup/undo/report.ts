// What the SQLite job of an undo tells its parent: a report, or why it refuses.
import * as Type from 'typebox';
import { CodedError } from '#errors.ts';
import { fields, flag, type Message, text, texts } from '#json/message-shape.ts';
import { count } from '#json/shapes.ts';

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
  /** Full-text indexes that differ from their content, both with and without the script. */
  staleIndexes: texts,
  /** The script is too long for one write request; see docs/internals/formats/load.md. */
  isLongLoad: flag,
});

export type UndoReport = Message<typeof undoReportSchema>;

/** The error for writes that cannot be reversed exactly. `index` is the first of them. */
export const cannotUndo = (index: number, reason: string): CodedError =>
  new CodedError('safety_check', `entry ${index} cannot be undone: ${reason}`, {
    hint: `Leave it out with --except ${index}, or get the earlier data with: stockade restore --before ${index} --output FILE.`,
  });
