// A baton continues a stream in its next HTTP request. Outside a transaction it carries the
// stream's state itself, so that it costs nothing and never expires. A client that forges such a
// baton only chooses three integers in its own SQL, and pragmas that it could also have sent.
import { holderOf } from '#protocol/forward.ts';
import { pragmaRuleOf } from '#sql/pragmas.ts';
import type { Counters } from './counters.ts';

/** All the state of a stream that has neither a transaction nor stored SQL. */
export interface IdleState {
  /** The request-scoped pragmas that are on. */
  readonly pragmas: readonly string[];
  readonly counters: Counters;
}

/** If it has both parts, `state` applies once the server has lost what it kept. */
export interface Baton {
  readonly state?: IdleState | undefined;
  /** Names state that a server keeps: a UUID for the leader, or an ID with a holder. */
  readonly key?: string | undefined;
}

/** libSQL enforces foreign keys by default, and ORMs rely on cascades. */
export const initialPragmas: readonly string[] = ['foreign_keys'];

const statePattern =
  /^initial(?::(-?\d{1,19}):(\d{1,19}):(\d{1,19})(?::([a-z_,]{0,200}))?)?(?:\/(.+))?$/;
const uuidLength = 36;

export const formatBaton = ({ state, key }: Baton): string => {
  if (state === undefined) return key ?? '';
  const { rowid, changes, total } = state.counters;
  const pragmas = state.pragmas.join();
  let text = `initial:${rowid}:${changes}:${total}`;
  if (pragmas !== initialPragmas.join()) text += `:${pragmas}`;
  else if (rowid === '0' && total === '0') text = 'initial';
  return key === undefined ? text : `${text}/${key}`;
};

/** A malformed baton has neither part. */
export const parseBaton = (text: string): Baton => {
  const match = statePattern.exec(text);
  if (match === null) return isKey(text) ? { key: text } : {};
  const [, rowid = '0', changes = '0', total = '0', names, key] = match;
  const pragmas = names?.split(',').filter((name) => name !== '') ?? initialPragmas;
  const isValid =
    pragmas.every((name) => pragmaRuleOf(name)?.withArgument === 'request') &&
    (key === undefined || isKey(key));
  return isValid ? { state: { pragmas, counters: { rowid, changes, total } }, key } : {};
};

const isKey = (text: string): boolean => text.length === uuidLength || holderOf(text) !== undefined;
