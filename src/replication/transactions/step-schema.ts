// The steps of a transaction, as an API server sends them to its node. The node checks each against
// this schema, because it does not trust a process that clients can reach.
import * as Type from 'typebox';
import { bytes, fields, flag, kinds, type Message, maybe, text } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import { concurrencies } from '#protocol/command.ts';
import { batonTokenLengthMax, callerTextLengthMax } from '#protocol/forward.ts';
import { rowidRequestSchema } from '#protocol/reserved-rowids.ts';

/**
 * A time limit in milliseconds. Any number passes, because clients can choose a negative or
 * infinite one.
 */
export const timeMs = Type.Number();

const name = Type.String({ maxLength: callerTextLengthMax });

/** Who sends a step, and how long it may wait. See `WriteRequest`. */
export const caller = { user: name, requestId: text, deadlineMs: timeMs };

/** See `WriteRequest`. */
export const startWithinMs = maybe(timeMs);

/** What decides how long the statements of a step may run. */
export const timeouts = {
  long: flag,
  userTimeoutMs: Type.Optional(timeMs),
  dbTimeoutMs: Type.Optional(timeMs),
};

const token = Type.String({ maxLength: batonTokenLengthMax });

/** The `credentialIdOf` the caller; empty by default. The transaction ends with that credential. */
const credential = maybe(name);

/** A step of a transaction that has begun. See `BatonTokens` for `claim`. */
const continuation = {
  ...caller,
  id: text,
  claim: maybe(fields({ token, nextToken: token, repeatsCommit: flag })),
};

/** Longer than a statement that `redactSql` has truncated. */
const shownText = Type.String({ maxLength: 256 });

const statements = {
  ...timeouts,
  /** An encoded, authorized Command. With `transaction`, a failure undoes the whole step. */
  command: bytes,
  /** The command adds no data, so it is accepted on a nearly full disk. */
  frees: maybe(flag),
  /** The format of the results, as a combination of `renderBits`. */
  render: count(),
  /** Only in a concurrent transaction. See protocol/reserved-rowids.ts. */
  rowids: maybe(Type.Array(rowidRequestSchema)),
  /** For the list of running requests: how many statements it has, and the last without values. */
  shown: maybe(fields({ statements: count(), text: shownText })),
};

export const transactionStepSchema = kinds([
  // Waits for the writer, unless its steps are replayed.
  // `foreignKeys` overrides the cluster's setting.
  fields({
    ...caller,
    kind: Type.Literal('open'),
    credential,
    /** The client's IP address. */
    address: maybe(name),
    foreignKeys: maybe(flag),
    concurrency: maybe(Type.Enum([...concurrencies])),
    /** The user's own limit on a write also raises those on total time and on pauses. */
    userTimeoutMs: timeouts.userTimeoutMs,
    startWithinMs,
    attempt: maybe(fields({ key: name, number: count() })),
    /**
     * Statements to run as soon as the transaction is open, which saves a round trip while it holds
     * the writer. The reply says whether they ran. If they are refused, it is rolled back.
     */
    first: maybe(fields(statements)),
  }),
  // See `IdleStreams`. Resuming ignores `state`.
  fields({
    ...caller,
    kind: Type.Enum(['stream-save', 'stream-resume']),
    baton: text,
    state: text,
  }),
  // Uses up the baton of a request that has no other step to carry its claim.
  fields({ ...continuation, kind: Type.Literal('claim') }),
  // Returns the schema changes against which the next statements must be authorized.
  fields({ ...continuation, kind: Type.Literal('inspect') }),
  fields({
    ...continuation,
    ...statements,
    kind: Type.Literal('run'),
    credential,
    /**
     * The state of the transaction for which the command was authorized, from `inspect`. The step
     * is refused if another came in between, because that may have changed the schema.
     *
     * Absent if the API server has skipped `inspect`, and assumed the committed schema and
     * `foreignKeys`. If that assumption is wrong, nothing runs, and the reply is that of `inspect`.
     */
    revision: maybe(count()),
    foreignKeys: maybe(flag),
    /** See protocol/bulk-step.ts. */
    isBulk: maybe(flag),
  }),
  // After a lost reply it may be sent again, also to a new leader, which looks up the outcome.
  // `key` is the Idempotency-Key, or empty.
  fields({ ...continuation, kind: Type.Literal('commit'), credential, key: text }),
  fields({ ...continuation, kind: Type.Literal('rollback') }),
]);

/** One call of an API server. */
export type TransactionStep = Message<typeof transactionStepSchema>;

export type StepOf<Kind> = Extract<TransactionStep, { readonly kind: Kind }>;

/** A step without its caller. The condition applies `Omit` to each kind of step separately. */
export type TransactionAction<Step = TransactionStep> = Step extends unknown
  ? Omit<Step, keyof typeof caller>
  : never;
