// What a client can do with a transaction, as its API server sends it to the node.
import * as Type from 'typebox';
import { bytes, fields, flag, kinds, maybe, text } from '#json/message-shape.ts';
import { count } from '#json/shapes.ts';
import { batonTokenLengthMax } from '#protocol/forward.ts';

/** Clients choose these, and a negative or infinite one has a meaning. */
export const timeMs = Type.Number();

/** The node keeps statistics and idle streams by user. Real names have up to 64 characters. */
const name = Type.String({ maxLength: 256 });

export const caller = { user: name, requestId: text, deadlineMs: timeMs };
export const timeouts = {
  long: flag,
  userTimeoutMs: Type.Optional(timeMs),
  dbTimeoutMs: Type.Optional(timeMs),
};

const token = Type.String({ maxLength: batonTokenLengthMax });

/** A step of a transaction that has begun. See `BatonTokens` for `claim`. */
const continuation = {
  ...caller,
  id: text,
  claim: maybe(fields({ token, nextToken: token, repeatsCommit: flag })),
};

const statements = {
  ...timeouts,
  /** An encoded, authorized Command. With `transaction`, a failure undoes the whole step. */
  command: bytes,
  /** The command adds no data, so it is accepted on a nearly full disk. */
  frees: maybe(flag),
  /** `renderBits`. */
  render: count(),
};

export const transactionStepSchema = kinds([
  // Waits for the writer. `foreignKeys` overrides the cluster's setting.
  fields({
    ...caller,
    kind: Type.Literal('open'),
    foreignKeys: maybe(flag),
    /** May run at once; the reply says if it did. If it is refused, so is the whole step. */
    first: maybe(fields(statements)),
  }),
  // See `IdleStreams`. Resuming ignores `state`.
  fields({
    ...caller,
    kind: Type.Enum(['stream-save', 'stream-resume']),
    baton: text,
    state: text,
  }),
  // Only checks the claim.
  fields({ ...continuation, kind: Type.Literal('claim') }),
  // Returns the schema changes against which the next statements must be authorized.
  fields({ ...continuation, kind: Type.Literal('inspect') }),
  fields({
    ...continuation,
    ...statements,
    kind: Type.Literal('run'),
    /**
     * From `inspect`. Nothing runs if another step came in between. Without it, the command was
     * authorized for the committed schema and `foreignKeys`. If the transaction has others,
     * nothing runs, and the reply is that of `inspect`.
     */
    revision: maybe(count()),
    foreignKeys: maybe(flag),
  }),
  // May be repeated, on any leader. `key` is the Idempotency-Key, or empty.
  fields({ ...continuation, kind: Type.Literal('commit'), key: text }),
  fields({ ...continuation, kind: Type.Literal('rollback') }),
]);
