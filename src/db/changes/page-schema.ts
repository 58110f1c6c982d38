// A page of captured changes, as a child process sends it.
import * as Type from 'typebox';
import { fields, text } from '#json/message-shape.ts';
import { count } from '#json/shapes.ts';

export const changesPageSchema = fields({
  entries: Type.Array(
    fields({
      index: count(),
      // Within the range of a Date.
      timeMs: count({ maximum: 8.64e15 }),
      events: Type.Array(fields({ table: text, head: text, images: text })),
    }),
  ),
  through: count(),
  storedIndex: count(),
  droppedIndex: count(),
});
