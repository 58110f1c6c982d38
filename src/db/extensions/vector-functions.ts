// libSQL's vector functions, for 32-bit floats. A vector is a blob of little-endian floats, as in
// sqlite-vec, or text such as '[1,2.5]'. db/authorizer/vector-sql.ts does the rest of the dialect.
import { nativeDistances, otherVectorTypes } from '#db/sql/functions.ts';
import { functionError, type ScalarFunction, type Value } from './scalar-function.ts';

const elementBytes = 4;
/** libSQL's limit. */
const dimensionsMax = 65_536;

/** @param native returns a function of sqlite-vec by its name */
export const vectorFunctions = (
  native: (name: string) => ScalarFunction,
): Readonly<Record<string, ScalarFunction>> => ({
  ...Object.fromEntries([
    ...['vector', 'vector32'].map((name) => [name, vectorFrom]),
    ...[...nativeDistances].map(([name, nativeName]) => {
      const distance = native(nativeName);
      return [name, (left: Value, right: Value) => distance(vectorFrom(left), vectorFrom(right))];
    }),
    ...otherVectorTypes.map((name) => [name, () => refuseType(name)]),
    ['vector_extract', extract],
    ['vector_limit', checkLimit],
    ['libsql_vector_idx', checkIndexed],
  ]),
});

const refuseType = (name: string): never => {
  throw functionError(`${name}: only 32-bit floats are supported; use vector32() and F32_BLOB`);
};

/** The blob of a vector whose elements are all finite. */
const vectorFrom = (value: Value): Buffer => {
  if (typeof value !== 'string' && !(value instanceof Uint8Array)) {
    throw functionError(`vector: expected TEXT or BLOB, got ${value === null ? 'NULL' : value}`);
  }
  const blob =
    typeof value === 'string'
      ? parseVector(value)
      : Buffer.from(value.buffer, value.byteOffset, value.length);
  if (blob.length % elementBytes !== 0) {
    throw functionError(
      `vector: a blob of ${blob.length} bytes is truncated, or does not hold 32-bit floats`,
    );
  }
  if (blob.length > dimensionsMax * elementBytes) {
    throw functionError(`vector: more than ${dimensionsMax} dimensions`);
  }
  for (let at = 0; at < blob.length; at += elementBytes) {
    const element = blob.readFloatLE(at);
    if (Number.isFinite(element)) continue;
    throw functionError(`vector: invalid float at position ${at / elementBytes}: '${element}'`);
  }
  return blob;
};

const decimalNumber = /^\s*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?\s*$/i;

const parseVector = (text: string): Buffer => {
  const list = text.trim();
  if (!list.startsWith('[') || !list.endsWith(']')) {
    throw functionError("vector: the text must start with '[' and end with ']'");
  }
  const content = list.slice(1, -1).trim();
  const items = content === '' ? [] : content.split(',', dimensionsMax + 1);
  const blob = Buffer.alloc(items.length * elementBytes);
  for (const [at, item] of items.entries()) {
    if (!decimalNumber.test(item)) {
      throw functionError(`vector: invalid float at position ${at}: '${item.trim().slice(0, 40)}'`);
    }
    blob.writeFloatLE(Number(item), at * elementBytes);
  }
  return blob;
};

const extract = (value: Value): string => {
  const blob = vectorFrom(value);
  const elements = Array.from({ length: blob.length / elementBytes }, (_, at) =>
    formatElement(blob.readFloatLE(at * elementBytes)),
  );
  return `[${elements.join()}]`;
};

/** As printf's `%g`, which libSQL uses: six significant digits. */
const formatElement = (element: number): string => {
  const rounded = Number(element.toPrecision(6));
  const size = Math.abs(rounded);
  if (size === 0 || (size >= 1e-4 && size < 1e6)) return String(rounded);
  return rounded.toExponential().replace(/e([+-])(\d)$/, 'e$10$2');
};

/** The `k` of vector_top_k. As a LIMIT, a negative number would mean all rows. */
const checkLimit = (count: Value): Value => {
  if (typeof count !== 'string' && Number.isInteger(Number(count ?? Number.NaN))) {
    if (Number(count) >= 0) return count;
  }
  throw functionError('vector_top_k: k must be a non-negative integer');
};

/** The key of a vector index. It is always NULL, so the index only checks what is written. */
const checkIndexed = (...[value = null, ...options]: Value[]): null => {
  if (value === null) return null;
  const actual = vectorFrom(value).length / elementBytes;
  const declared = Number(/^dimensions=(\d+)$/.exec(String(options.at(-1)))?.[1] ?? actual);
  if (actual === declared) return null;
  // Clients parse this message of libSQL's.
  throw functionError(`vector index(insert): dimensions are different: ${actual} != ${declared}`);
};
