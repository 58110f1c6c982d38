// Replaces the math functions whose results vary by CPU or C library. V8 implements them portably,
// except for pow (see power.ts). Exact functions such as sqrt and floor are not replaced.
import type { Engine, SqlFunction, SqlValue } from '#db/sqlite/connection.ts';
import { power } from './power.ts';
import type { NamedFunction } from './time-functions.ts';

/** Returns undefined for SQL NULL. */
type Conversion = (value: SqlValue) => number | undefined;

/** Converts with SQLite, whose parsing may differ from JavaScript's in the last bit. */
const prepareCast = (builtins: Engine): Conversion => {
  const cast = builtins.prepare('SELECT CAST(? AS REAL)');
  return (value) => {
    const number = cast.all({ anonymous: [value] }, true)[0]?.[0];
    return typeof number === 'number' ? number : undefined;
  };
};

/** Each digit can match in only one way, which avoids quadratic backtracking. */
const numeral = /^[ \t\n\f\r\v]*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?[ \t\n\f\r\v]*$/;

/** Converts an argument as SQLite does: non-numeric text and BLOBs become NULL. */
const numericConversion =
  (cast: Conversion): Conversion =>
  (value) => {
    if (typeof value === 'number') return value;
    if (typeof value === 'bigint') return Number(value);
    return typeof value === 'string' && numeral.test(value) ? cast(value) : undefined;
  };

type Unary = (x: number) => number;

/** The logarithm of a non-positive number is NULL. */
const positiveOnly =
  (log: Unary): Unary =>
  (x) =>
    x > 0 ? log(x) : Number.NaN;

const unary: Readonly<Record<string, Unary>> = {
  exp: Math.exp,
  ln: positiveOnly(Math.log),
  sin: Math.sin,
  cos: Math.cos,
  tan: Math.tan,
  asin: Math.asin,
  acos: Math.acos,
  atan: Math.atan,
  sinh: Math.sinh,
  cosh: Math.cosh,
  tanh: Math.tanh,
  asinh: Math.asinh,
  acosh: Math.acosh,
  atanh: Math.atanh,
};

const logarithmToBase = (base: number, x: number): number =>
  base > 1 && x > 0 ? Math.log(x) / Math.log(base) : Number.NaN;

/** Larger exponents would overflow inside `power`, and give the same result as this one. */
const exponentMax = 1e300;

/** The replacements. `builtins` is a `:memory:` connection with SQLite's built-in functions. */
export const mathFunctions = (builtins: Engine): readonly NamedFunction[] => {
  const log10 = positiveOnly(Math.log10);
  const log2 = positiveOnly(Math.log2);
  const pow = (x: number, y: number): number =>
    power(x, Math.min(Math.max(y, -exponentMax), exponentMax));
  const binary = { atan2: Math.atan2, pow, power: pow };
  const cast = prepareCast(builtins);
  const toNumber = numericConversion(cast);
  const wrapUnary =
    (call: Unary): SqlFunction =>
    (value = null) => {
      const x = toNumber(value);
      return x === undefined ? null : call(x);
    };
  const wrapBinary =
    (call: (x: number, y: number) => number): SqlFunction =>
    (left = null, right = null) => {
      const [x, y] = [toNumber(left), toNumber(right)];
      return x === undefined || y === undefined ? null : call(x, y);
    };
  return [
    ...Object.entries({ ...unary, log: log10, log10, log2 }).map(([name, call]) => ({
      name,
      parameters: 1,
      call: wrapUnary(call),
    })),
    ...Object.entries(binary).map(([name, call]) => ({
      name,
      parameters: 2,
      call: wrapBinary(call),
    })),
    {
      name: 'log',
      parameters: 2,
      // SQLite casts the second argument even if it is not numeric.
      call: (left = null, right = null) => {
        const [base, x] = [toNumber(left), cast(right)];
        return base === undefined || x === undefined ? null : logarithmToBase(base, x);
      },
    },
  ];
};
