// The result of a command, as the writer sends it.
import * as Type from 'typebox';
import { amount, bytes, fields, flag, kinds, text } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import { furtherTexts, measuredTextsMax, sqlFailureCodes } from './statement-cost.ts';

/** The bounds keep every sum of such numbers finite. */
const ofRequest = Type.Number({ minimum: 0, maximum: 1e15 });

export const costsSchema = Type.Array(
  fields({
    text: count({ minimum: furtherTexts }),
    calls: ofRequest,
    errors: ofRequest,
    errorsByCode: Type.Optional(Type.Array(ofRequest, { maxItems: sqlFailureCodes.length })),
    rows: ofRequest,
    totalMs: ofRequest,
    longestMs: ofRequest,
  }),
  { maxItems: measuredTextsMax + 1 },
);

export const outcomeSchema = kinds([
  fields({
    kind: Type.Literal('results'),
    /** The elements of `results`, comma separated, without the brackets; UTF-8. */
    json: bytes,
    /** An error of the request as a whole: its transaction failed to commit or was left open. */
    error: text,
    /** Time spent applying. */
    microseconds: amount,
    /** For statement statistics. Only the leader's execution measures them. */
    costs: Type.Optional(costsSchema),
  }),
  fields({ kind: Type.Literal('schema-changed'), schemaIndex: count() }),
  // The request already ran as entry `index`. This is its stored outcome, unless that is `lost`.
  fields({
    kind: Type.Literal('repeated'),
    index: count(),
    json: bytes,
    error: text,
    lost: flag,
    /** Its results are gone, and it was rolled back. */
    wasRolledBack: Type.Optional(flag),
  }),
  // The idempotency key belongs to a different request. Nothing ran.
  fields({ kind: Type.Literal('key-reused') }),
  // The interactive transaction has not committed.
  fields({ kind: Type.Literal('conflict') }),
]);
