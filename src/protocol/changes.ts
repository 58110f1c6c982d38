// A read of captured changes, as readers serve it.
import * as Type from 'typebox';
import { fields, type Message, text } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';

/** The range of events to read. */
export interface ChangesRange {
  /** Only entries after this index. */
  readonly after: number;
  /** No further entry is read once this size is reached. */
  readonly bytesMax: number;
}

/** An event as it is sent: its table ('' for a gap in all), and the members of its object. */
const event = fields({ table: text, head: text, images: text });

/** The events of one entry. Its time is within the range of a Date. */
const entry = fields({
  index: count(),
  timeMs: count({ maximum: 8.64e15 }),
  events: Type.Array(event),
});

/** A page of the change stream. */
export const changesPageSchema = fields({
  entries: Type.Array(entry),
  /** The last index covered. Pass it as `after` to continue. */
  through: count(),
  /** Every change up to this entry is stored. */
  storedIndex: count(),
  /** Events up to and including this entry are not available. */
  droppedIndex: count(),
});

export type ReadEvent = Message<typeof event>;
export type ReadEntry = Message<typeof entry>;
export type ChangesPage = Message<typeof changesPageSchema>;

/** Such an event passes every filter. The name alone does not tell, because '' is a valid one. */
export const isGapInAllTables = ({ table, head }: ReadEvent): boolean =>
  table === '' && head.startsWith('"op":"GAP"');
