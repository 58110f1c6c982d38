// Binds request parameters by the rules of rqlite's driver: too few values are an error, extra
// values and unknown names are ignored, and a parameter without a matching name is NULL.
import type { Statement, Value } from '#protocol/command.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { type Bindings, noBindings, type SqlValue } from './connection.ts';

/** The bindings, or the message of the statement's error. */
export type Bound =
  | { readonly kind: 'bound'; readonly bindings: Bindings }
  | { readonly kind: 'error'; readonly message: string };

const none: Bound = { kind: 'bound', bindings: noBindings };

/** Converts a request value to an SQL value. Booleans become 0 and 1. */
export const sqlValue = (value: Value): SqlValue =>
  typeof value === 'boolean' ? (value ? 1n : 0n) : value;

const withoutBooleans = (values: readonly Value[]): values is readonly SqlValue[] => {
  for (const value of values) if (typeof value === 'boolean') return false;
  return true;
};

const plainValues = (values: readonly Value[], count: number): readonly SqlValue[] => {
  if (values.length === count && withoutBooleans(values)) return values;
  return values.slice(0, count).map(sqlValue);
};

const startsWithLetter = /^\p{L}/u;
const isBadName = ([name]: readonly [string, Value]): boolean => !startsWithLetter.test(name);

/** The supplied values, indexed once for all statements of a text. */
interface Given {
  readonly badName: string | undefined;
  readonly byName: ReadonlyMap<string | undefined, Value>;
  /** By 1-based position among all values, including named ones. */
  readonly byPlace: ReadonlyMap<number, Value>;
}

const known = new WeakMap<Statement, Given>();

const givenWith = (statement: Statement): Given => {
  const { positional, named, places } = statement;
  const given = known.get(statement) ?? {
    badName: named.find(isBadName)?.[0],
    byName: new Map(named),
    byPlace: new Map(positional.map((value, at) => [places?.[at] ?? at + 1, value])),
  };
  if (positional.length + named.length > fewValuesMax) known.set(statement, given);
  return given;
};

/** Up to this many values, rebuilding the index is faster than caching it. */
const fewValuesMax = 32;

/** The value of each parameter, in index order. */
const valuesByIndex = (
  parsed: ParsedStatement,
  { byName, byPlace }: Given,
  parameterOffset: number,
): readonly SqlValue[] =>
  parsed.parameters.map((name, at) =>
    sqlValue((byName.has(name) ? byName.get(name) : byPlace.get(parameterOffset + at + 1)) ?? null),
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
const boundTwice = (
  { parameters }: ParsedStatement,
  values: readonly SqlValue[],
): string | undefined => {
  const last = new Map(parameters.map((name, at) => [name, values[at]]));
  return parameters.find(
    (name, at) => name !== undefined && !Object.is(last.get(name), values[at]),
  );
};

const error = (message: string): Bound => ({ kind: 'error', message });

/**
 * Binds the values of `statement` to one statement of its text. `parameterOffset` is the number of
 * values consumed by earlier statements; a named parameter counts once.
 */
export const bindParameters = (
  parsed: ParsedStatement,
  statement: Statement,
  parameterOffset: number,
): Bound => {
  const { positional, named } = statement;
  const wanted = parsed.parameters.length;
  const given = positional.length + named.length;
  const indexed = parsed.named || named.length > 0 ? givenWith(statement) : undefined;
  if (indexed?.badName !== undefined) {
    return error(`name ${JSON.stringify(indexed.badName)} does not begin with a letter`);
  }
  if (given - parameterOffset < wanted) {
    return error(`not enough args to execute query: want ${wanted} got ${given}`);
  }
  if (wanted === 0) return none;
  if (indexed === undefined) {
    const own =
      parameterOffset === 0
        ? positional
        : positional.slice(parameterOffset, parameterOffset + wanted);
    return { kind: 'bound', bindings: { anonymous: plainValues(own, wanted) } };
  }
  const values = valuesByIndex(parsed, indexed, parameterOffset);
  const twice = parsed.named ? boundTwice(parsed, values) : undefined;
  if (twice !== undefined) return error(`two parameters named ${twice} are given different values`);
  return { kind: 'bound', bindings: namedBindings(parsed, values) };
};
