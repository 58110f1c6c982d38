// What a reader returns, as the schemas that its parent checks, and their types.

import * as Type from 'typebox';
import { amount, bytes, fields, flag, type Message, text } from '#base/json/message-shape.ts';
import { count, hexDigits } from '#base/json/shapes.ts';
import { costsSchema } from '#protocol/outcome-schema.ts';

export const rowsSchema = fields({
  /** Elements of `results`: comma separated, UTF-8, without the brackets. */
  json: Type.Unsafe<Buffer>(bytes),
  /** `readMore` returns the next chunk. This one then ends after a row. */
  hasMore: flag,
  appliedIndex: count(),
  schemaIndex: count(),
  microseconds: amount,
  /** Of the whole read so far. */
  costs: costsSchema,
  /** Set for as long as the reader holds the connection of this read. */
  snapshot: Type.Optional(Type.String({ minLength: 1, maxLength: 64 })),
  /** If false, the reader must be replaced. */
  intact: flag,
});

/** A chunk of a read. */
export type ReaderRows = Message<typeof rowsSchema>;

const digest = hexDigits(64);

export const contentHashSchema = fields({
  /** SHA-256 over schema and tables. */
  digest,
  schemaDigest: digest,
  rows: count(),
  /** Sorted by the UTF-8 bytes of the name. */
  tables: Type.Array(fields({ name: text, rows: count(), digest })),
  appliedIndex: count(),
  appliedTerm: count(),
  schemaIndex: count(),
  outcomeChain: digest,
});

/** The content digests and the outcome chain at one position in the log, all hexadecimal. */
export type ContentHash = Message<typeof contentHashSchema>;
