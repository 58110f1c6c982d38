// What the processes that create and validate a snapshot report about it.
import * as Type from 'typebox';
import { fields, flag, text, texts } from '#base/json/message-shape.ts';
import { count, hexDigits } from '#base/json/shapes.ts';
import type { Membership } from '#raft/membership.ts';

export const membershipSchema = Type.Unsafe<Membership>(
  fields({
    voters: texts,
    votersOutgoing: texts,
    learners: texts,
    learnersNext: texts,
    autoLeave: flag,
  } satisfies Record<keyof Membership, unknown>),
);

export const offerSchema = fields({
  /** The last entry that the database holds. */
  index: count(),
  term: count(),
  /** The compressed size. */
  bytes: count(),
  /** The uncompressed size. */
  rawBytes: count(),
  /** SHA-256 of the compressed bytes, hexadecimal. */
  digest: hexDigits(64),
});

export const checkedSchema = fields({
  index: count(),
  term: count(),
  /** Empty if the configuration came with the offer. */
  membership: membershipSchema,
  /** The encoded cluster record, base64. Likewise. */
  clusterRecord: text,
  /** Triggers, views and virtual tables. They are logged because they run implicitly. */
  active: texts,
});
