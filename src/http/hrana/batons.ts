// A baton continues a stream in its next HTTP request. Outside a transaction it carries the
// stream's state itself, so that it costs nothing and never expires. A client that forges such a
// baton only chooses three integers in its own SQL, and pragmas that it could also have sent.
//
// The baton of a transaction that holds the writer carries the state too, because fetching and
// storing it would take two more calls to the leader for each statement. The leader binds the
// transaction to its user and accepts each baton once (transactions/baton-tokens.ts). Stored texts
// are authorized when they run, so forging them gains nothing either.
import * as Type from 'typebox';
import { parseMessage } from '#json/schema.ts';
import { isTransactionId } from '#protocol/command.ts';
import { batonTokenLengthMax, holderOf } from '#protocol/forward.ts';
import { pragmaRuleOf } from '#sql/pragmas.ts';
import type { StreamCounters } from './counters.ts';

/** All the state of a stream that has neither a transaction nor stored SQL. */
export interface IdleState {
  /** The request-scoped pragmas that are on. */
  readonly pragmas: readonly string[];
  readonly counters: StreamCounters;
}

const unsigned = Type.String({ pattern: '^\\d{1,19}$' });

const carriedTransaction = Type.Object({
  id: Type.String(),
  token: Type.String({ pattern: '^[0-9a-f-]*$', maxLength: batonTokenLengthMax }),
  /** total_changes() at BEGIN. */
  totalBefore: unsigned,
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

/** If it has `state` and `key`, `state` applies once the server has lost what it kept. */
export interface Baton {
  readonly state?: IdleState | undefined;
  /** Names state that a server keeps: a UUID for the leader, or an ID with a holder. */
  readonly key?: string | undefined;
  /** Excludes the other two. */
  readonly transaction?: CarriedTransaction | undefined;
}

/** libSQL enforces foreign keys by default, and ORMs rely on cascades. */
export const initialPragmas: readonly string[] = ['foreign_keys'];

const statePattern =
  /^initial(?::(-?\d{1,19}):(\d{1,19}):(\d{1,19})(?::([a-z_,]{0,200}))?)?(?:\/(.+))?$/;
const uuidLength = 36;

const transactionPrefix = 'transaction:';
/** Each statement sends the baton there and back, so the leader keeps a larger state. */
const carriedBytesMax = 8 * 1024;

export const fitsInBaton = (transaction: CarriedTransaction): boolean =>
  transaction.stored.reduce((sum, { sql }) => sum + sql.length, 0) <= carriedBytesMax &&
  Buffer.byteLength(JSON.stringify(transaction)) <= carriedBytesMax;

export const formatBaton = ({ state, key, transaction }: Baton): string => {
  if (transaction !== undefined)
    return transactionPrefix + Buffer.from(JSON.stringify(transaction)).toString('base64url');
  if (state === undefined) return key ?? '';
  const { rowid, changes, total } = state.counters;
  const pragmas = state.pragmas.join();
  let text = `initial:${rowid}:${changes}:${total}`;
  if (pragmas !== initialPragmas.join()) text += `:${pragmas}`;
  else if (rowid === '0' && total === '0') text = 'initial';
  return key === undefined ? text : `${text}/${key}`;
};

/** A malformed baton has no part. */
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

const isStreamPragma = (name: string): boolean => pragmaRuleOf(name)?.withArgument === 'request';

const isKey = (text: string): boolean => text.length === uuidLength || holderOf(text) !== undefined;
