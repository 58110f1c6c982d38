// The writer's date and time functions. 'now', explicit or implied, is the log entry's time, and
// local time is UTC. The computation is delegated to SQLite's built-in functions on a side
// connection, so modifiers and storage classes behave as usual.
import {
  type Engine,
  type EngineStatement,
  type SqlFunction,
  type SqlValue,
  StatementError,
} from '#db/sqlite/connection.ts';

/** The time that 'now' means, milliseconds since 1970 UTC. */
export interface EntryClock {
  timeMs: number;
  /** How many times the clock has been read. */
  reads: number;
  /** The statement builds an index or alters a table, so every call must be pure. */
  isForbidden: boolean;
}

/** Compares up to the first NUL, as SQLite does. */
const isText = (value: SqlValue | undefined, ...words: readonly string[]): boolean => {
  const text = value instanceof Uint8Array ? Buffer.from(value).toString('latin1') : value;
  if (typeof text !== 'string') return false;
  const end = text.indexOf('\0');
  return words.includes((end < 0 ? text : text.slice(0, end)).toLowerCase());
};

/** A modifier without effect. Using it keeps the positions of the other modifiers. */
const noModifier = '+0 seconds';

const withoutZone = (value: SqlValue): SqlValue =>
  isText(value, 'localtime', 'utc') ? noModifier : value;

const entryTimeText = (clock: EntryClock): string => {
  clock.reads += 1;
  return new Date(clock.timeMs).toISOString().replace('T', ' ').replace('Z', '');
};

/** The arguments with the time value at `at` made explicit. */
const withTime = (
  values: readonly SqlValue[],
  at: number,
  clock: EntryClock,
): readonly SqlValue[] => {
  if (values.length < at) return values;
  const before = values.slice(0, at);
  const modifiers = values.slice(at + 1).map(withoutZone);
  const time = values[at];
  if (time === undefined || isText(time, 'now')) {
    return [...before, entryTimeText(clock), ...modifiers];
  }
  // As a time value, 'subsec' means 'now' with fractions. As a modifier it may appear anywhere.
  if (isText(time, 'subsec', 'subsecond')) {
    return [...before, entryTimeText(clock), ...modifiers, 'subsec'];
  }
  return [...before, time, ...modifiers];
};

/** SQLite's own function on the side connection, prepared once per number of arguments. */
const builtinFunction = (
  builtins: Engine,
  name: string,
): ((values: readonly SqlValue[]) => SqlValue) => {
  const prepared: EngineStatement[] = [];
  return (values) => {
    prepared[values.length] ??= builtins.prepare(
      `SELECT ${name}(${values.map(() => '?').join(',')})`,
    );
    return prepared[values.length]?.all({ anonymous: values }, true)[0]?.[0] ?? null;
  };
};

/** A function to define: its name and number of arguments (undefined: any). */
export interface NamedFunction {
  readonly name: string;
  readonly parameters: number | undefined;
  readonly call: SqlFunction;
}

/** Index of the argument that is a time value, by function. */
const timeValueAt: Readonly<Record<string, number>> = {
  date: 0,
  time: 0,
  datetime: 0,
  julianday: 0,
  unixepoch: 0,
  strftime: 1,
};

const currentKeywords: Readonly<Record<string, string>> = {
  current_date: 'date',
  current_time: 'time',
  current_timestamp: 'datetime',
};

/** CURRENT_DATE, CURRENT_TIME and CURRENT_TIMESTAMP. SQLite itself keeps them out of indexes. */
export const currentFunctions = (builtins: Engine, clock: EntryClock): readonly NamedFunction[] =>
  Object.entries(currentKeywords).map(([name, delegate]) => {
    const call = builtinFunction(builtins, delegate);
    // Cached: they are called for each row, but are constant within an entry.
    let last: { readonly timeMs: number; readonly value: SqlValue } | undefined;
    const current = (): SqlValue => {
      if (last?.timeMs === clock.timeMs) clock.reads += 1;
      else last = { timeMs: clock.timeMs, value: call([entryTimeText(clock)]) };
      return last.value;
    };
    return { name, parameters: 0, call: current };
  });

/** The time functions that take arguments. */
export const timeFunctionNames: readonly string[] = [...Object.keys(timeValueAt), 'timediff'];

/** The variant of a function that fails for 'now' and for time zones; see stored-times.ts. */
export const pureVariantOf = (name: string): string => `_stockade_${name}`;

/**
 * Each function and its pure variant. `builtins` is a `:memory:` connection that nothing else uses.
 */
export const timeFunctions = (builtins: Engine, clock: EntryClock): readonly NamedFunction[] =>
  timeFunctionNames.flatMap((name): readonly NamedFunction[] => {
    const original = builtinFunction(builtins, name);
    const at = timeValueAt[name];
    const call = (values: readonly SqlValue[], mustBePure: boolean): SqlValue => {
      const explicit =
        at === undefined
          ? values.map((value) => withTime([value], 0, clock)[0] ?? null)
          : withTime(values, at, clock);
      const result = original(explicit);
      if (
        mustBePure &&
        result !== null &&
        explicit.some((value, index) => value !== values[index])
      ) {
        const message = `non-deterministic use of ${name}() in an index, a generated column or a CHECK constraint`;
        // The same code as a rowid check: which of the two triggers fires first differs by node.
        throw new StatementError('SQLITE_CONSTRAINT_TRIGGER', message);
      }
      return result;
    };
    const parameters = at === undefined ? 2 : undefined;
    return [
      { name, parameters, call: (...values) => call(values, clock.isForbidden) },
      { name: pureVariantOf(name), parameters, call: (...values) => call(values, true) },
    ];
  });

/** The names of {@link currentFunctions}. */
export const currentFunctionNames: readonly string[] = Object.keys(currentKeywords);
