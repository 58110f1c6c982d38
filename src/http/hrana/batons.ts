// A baton is the text with which a client continues a stream in its next HTTP request. Its forms:
//
//   initial[:ROWID:CHANGES:TOTAL[:PRAGMAS]]   the state of a stream without a transaction
//   transaction:BASE64URL                     the state of a stream that holds the writer, as JSON
//   KEY                                       names state that a server keeps
//   initial.../KEY                            the same, with a state to use if the key has expired
//
// A baton carries the state where it can, because fetching and storing that takes two more calls to
// the leader for each request, and stored state expires.
//
// Batons are not signed, because forging one gains nothing. The counters are integers in the
// client's own SQL, the pragmas are those that it could have sent, and stored texts are authorized
// when they run. The leader binds a transaction to its user, and accepts each of its batons once
// (replication/transactions/baton-tokens.ts).
import * as Type from 'typebox';
import { parseMessage } from '#base/json/schema.ts';
import { pragmaRuleOf } from '#db/sql/pragmas.ts';
import { isTransactionId } from '#protocol/command.ts';
import { batonTokenLengthMax, holderOf } from '#protocol/forward.ts';
import { type StreamCounters, writtenOf } from './counters.ts';

/** All the state of a stream that has neither a transaction nor stored SQL. */
export interface IdleState {
  /** The request-scoped pragmas that are on. */
  readonly pragmas: readonly string[];
  readonly counters: StreamCounters;
}

/** Counters are written into SQL text (counters.ts), so nothing but digits may pass. */
const unsigned = Type.String({ pattern: '^\\d{1,19}$' });

const carriedTransaction = Type.Object({
  id: Type.String(),
  token: Type.String({ pattern: '^[0-9a-f-]*$', maxLength: batonTokenLengthMax }),
  /** total_changes() at BEGIN. */
  totalBefore: unsigned,
  hasRunScript: Type.Optional(Type.Boolean()),
  pragmas: Type.Array(Type.String(), { maxItems: 16 }),
  counters: Type.Object({
    rowid: Type.String({ pattern: '^-?\\d{1,19}$' }),
    changes: unsigned,
    total: unsigned,
  }),
  stored: Type.Array(Type.Object({ id: Type.Number(), sql: Type.String() })),
});

/** All the state of a stream whose transaction holds the writer. */
export type CarriedTransaction = Type.Static<typeof carriedTransaction>;

/** A parsed baton. With both `key` and `state`, `state` applies only if the key has expired. */
export interface Baton {
  readonly state?: IdleState | undefined;
  /** Names state that a server keeps: a UUID for the leader, or a routed ID for an API server. */
  readonly key?: string | undefined;
  /** If it is set, `state` and `key` are not. */
  readonly transaction?: CarriedTransaction | undefined;
}

/** libSQL enforces foreign keys by default, and ORMs rely on cascades. */
export const initialPragmas: readonly string[] = ['foreign_keys'];

/** Listed among a stream's pragmas once one has asked for the foreign keys that were on anyway. */
export const keysAsked = 'keys_asked';

const countersPattern = String.raw`:(-?\d{1,19}):(\d{1,19}):(\d{1,19})`;
const pragmasPattern = ':([a-z_,]{0,200})';
const keyPattern = '/(.+)';
const statePattern = new RegExp(
  `^initial(?:${countersPattern}(?:${pragmasPattern})?)?(?:${keyPattern})?$`,
);
const uuidLength = 36;

const transactionPrefix = 'transaction:';
/** A baton travels with every request and response. A larger state stays on the leader instead. */
const carriedBytesMax = 8 * 1024;

/** Whether the state, as JSON, is small enough for `parseBaton` to accept it. */
export const fitsInBaton = (transaction: CarriedTransaction): boolean => {
  // Checked first, to avoid encoding up to a megabyte of stored SQL only to measure it.
  const storedLength = transaction.stored.reduce((sum, { sql }) => sum + sql.length, 0);
  if (storedLength > carriedBytesMax) return false;
  return Buffer.byteLength(JSON.stringify(transaction)) <= carriedBytesMax;
};

/** Returns the text for the client, in one of the forms at the top of this file. */
export const formatBaton = ({ state, key, transaction }: Baton): string => {
  if (transaction !== undefined)
    return transactionPrefix + Buffer.from(JSON.stringify(transaction)).toString('base64url');
  if (state === undefined) return key ?? '';
  return key === undefined ? formatState(state) : `${formatState(state)}/${key}`;
};

/** Omits the trailing parts that are as in a new stream. */
const formatState = (state: IdleState): string => {
  const { rowid, changes, total } = state.counters;
  const pragmas = state.pragmas.join();
  if (pragmas !== initialPragmas.join()) return `initial:${rowid}:${changes}:${total}:${pragmas}`;
  const hasWritten = writtenOf(state.counters) !== 'none';
  return hasWritten ? `initial:${rowid}:${changes}:${total}` : 'initial';
};

/** Never throws. For any other text, such as a handle, no field is set, which means expired. */
export const parseBaton = (text: string): Baton => {
  if (text.startsWith(transactionPrefix))
    return { transaction: transactionFrom(text.slice(transactionPrefix.length)) };
  const match = statePattern.exec(text);
  if (match === null) return isKey(text) ? { key: text } : {};
  const [, rowid = '0', changes = '0', total = '0', names, key] = match;
  const pragmas = names?.split(',').filter((name) => name !== '') ?? initialPragmas;
  const isValid = pragmas.every(isStreamPragma) && (key === undefined || isKey(key));
  return isValid ? { state: { pragmas, counters: { rowid, changes, total } }, key } : {};
};

const transactionFrom = (encoded: string): CarriedTransaction | undefined => {
  if (Buffer.byteLength(encoded, 'base64url') > carriedBytesMax) return undefined;
  const carried = parseMessage(carriedTransaction, Buffer.from(encoded, 'base64url').toString());
  if (carried === undefined) return undefined;
  return isTransactionId(carried.id) && carried.pragmas.every(isStreamPragma) ? carried : undefined;
};

/** The stream writes these names into PRAGMA statements, so a baton must not bring others. */
const isStreamPragma = (name: string): boolean =>
  name === keysAsked || pragmaRuleOf(name)?.withArgument === 'request';

const isKey = (text: string): boolean => text.length === uuidLength || holderOf(text) !== undefined;
