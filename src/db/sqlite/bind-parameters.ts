// Binds request parameters by the rules of rqlite's driver: too few values are an error, extra
// values and unknown names are ignored, and a parameter without a matching name is NULL.

import type { ParsedStatement } from '#db/sql/statement-text.ts';
import type { Statement, Value } from '#protocol/command.ts';
import { type Bindings, noBindings, type SqlValue } from './connection.ts';

/** The bindings, or the message of the statement's error. */
export type BindResult =
  | { readonly kind: 'bound'; readonly bindings: Bindings }
  | { readonly kind: 'error'; readonly message: string };

const noParameters: BindResult = { kind: 'bound', bindings: noBindings };

/** Converts a request value to an SQL value. Booleans become 0 and 1. */
const sqlValue = (value: Value): SqlValue =>
  typeof value === 'boolean' ? (value ? 1n : 0n) : value;

const startsWithLetter = /^\p{L}/u;
const isBadName = ([name]: readonly [string, Value]): boolean => !startsWithLetter.test(name);

/** The supplied values, indexed once for all statements of a text. */
interface ValueIndex {
  readonly badName: string | undefined;
  readonly byName: ReadonlyMap<string | undefined, Value>;
  /** By 1-based position among all values, including named ones. */
  readonly byPosition: ReadonlyMap<number, Value>;
}

const indexCache = new WeakMap<Statement, ValueIndex>();

const indexValues = (statement: Statement): ValueIndex => {
  const { positional, named, places } = statement;
  const index = indexCache.get(statement) ?? {
    badName: named.find(isBadName)?.[0],
    byName: new Map(named),
    byPosition: new Map(positional.map((value, at) => [places?.[at] ?? at + 1, value])),
  };
  if (positional.length + named.length > uncachedValuesMax) indexCache.set(statement, index);
  return index;
};

/** Up to this many values, rebuilding the index is faster than caching it. */
const uncachedValuesMax = 32;

/** The value of each parameter, in index order. */
const valuesByIndex = (
  parsed: ParsedStatement,
  { byName, byPosition }: ValueIndex,
  parameterOffset: number,
): readonly SqlValue[] =>
  parsed.parameters.map((name, at) =>
    sqlValue(
      (byName.has(name) ? byName.get(name) : byPosition.get(parameterOffset + at + 1)) ?? null,
    ),
  );

const namedBindings = (parsed: ParsedStatement, values: readonly SqlValue[]): Bindings => {
  const anonymous: SqlValue[] = [];
  const named: Record<string, SqlValue> = {};
  for (const [at, name] of parsed.parameters.entries()) {
    const value = values[at] ?? null;
    if (name === undefined) anonymous.push(value);
    else Object.defineProperty(named, name, { value, enumerable: true });
  }
  return { anonymous, named: parsed.named ? named : undefined };
};

/** NULL for every parameter: for EXPLAIN, which runs nothing. */
export const nullBindings = (parsed: ParsedStatement): Bindings =>
  namedBindings(
    parsed,
    parsed.parameters.map(() => null),
  );

/** Finds a name with conflicting values: better-sqlite3 binds `:a` and `@a` by the same key. */
const findConflictingName = (
  { parameters }: ParsedStatement,
  values: readonly SqlValue[],
): string | undefined => {
  const last = new Map(parameters.map((name, at) => [name, values[at]]));
  return parameters.find(
    (name, at) => name !== undefined && !Object.is(last.get(name), values[at]),
  );
};

const bindError = (message: string): BindResult => ({ kind: 'error', message });

/**
 * Binds the values of `statement` to one statement of its text. `parameterOffset` is the number of
 * values consumed by earlier statements; a named parameter counts once.
 */
export const bindParameters = (
  parsed: ParsedStatement,
  statement: Statement,
  parameterOffset: number,
): BindResult => {
  const { positional, named } = statement;
  const requiredCount = parsed.parameters.length;
  const suppliedCount = positional.length + named.length;
  const indexed = parsed.named || named.length > 0 ? indexValues(statement) : undefined;
  if (indexed?.badName !== undefined) {
    return bindError(`name ${JSON.stringify(indexed.badName)} does not begin with a letter`);
  }
  if (suppliedCount - parameterOffset < requiredCount) {
    return bindError(
      `not enough args to execute query: want ${requiredCount} got ${suppliedCount}`,
    );
  }
  if (requiredCount === 0) return noParameters;
  if (indexed === undefined) {
    const ownValues = positional.slice(parameterOffset, parameterOffset + requiredCount);
    return { kind: 'bound', bindings: { anonymous: ownValues.map(sqlValue) } };
  }
  const values = valuesByIndex(parsed, indexed, parameterOffset);
  const conflictingName = parsed.named ? findConflictingName(parsed, values) : undefined;
  if (conflictingName !== undefined)
    return bindError(`two parameters named ${conflictingName} are given different values`);
  return { kind: 'bound', bindings: namedBindings(parsed, values) };
};
