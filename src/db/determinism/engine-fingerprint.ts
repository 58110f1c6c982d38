// Identifies the engine: the SQLite build, its functions, extensions and floating-point behaviour.
// Peers compare fingerprints, and each log entry names the engine that executed it.
import { createHash } from 'node:crypto';
import { operatorExtensions } from '#base/io/extension-list.ts';
import { version } from '#base/version.ts';
import { currentSqlite } from '#db/extensions/binding.ts';
import { type Engine, noBindings, openEngine } from '#db/sqlite/connection.ts';
import { defineDeterministicFunctions } from './deterministic-functions.ts';

/** Hexadecimal digits kept of each digest. */
const digestDigits = 16;
/** Fewer in an ID, which is part of every entry. */
const idDigits = 8;

/** Arguments per expression; with the expressions below this makes 5,000 results. */
const argumentCount = 250;

/** Covers the replaced math functions and SQLite's own arithmetic, conversion and rounding. */
const expressions = [
  'exp(x / 50)',
  'ln(x)',
  'log10(x)',
  'log2(x)',
  'pow(x, y)',
  'pow(y, x / 90)',
  'sin(x)',
  'cos(x)',
  'tan(x)',
  'asin(y / 9)',
  'acos(y / 9)',
  'atan(x)',
  'atan2(x, y)',
  'sinh(y)',
  'tanh(y)',
  'sqrt(x)',
  'x / y',
  'round(x * y, 3)',
  "CAST(printf('%!.17g', x / y) AS REAL)",
  'avg(x * 0.1) OVER ()',
];

const sha256 = (text: string): string =>
  createHash('sha256').update(text).digest('hex').slice(0, digestDigits);

/** Pseudorandom arguments that are exact on every machine: integers over a power of two. */
const argumentsAt = (at: number): readonly [x: number, y: number] => [
  ((at * 48_271) % 65_537) / 512 + 0.001953125,
  ((at * 16_807) % 8191) / 1024 + 0.0009765625,
];

/** A digest of the exact bits of all results. */
const floatDigest = (engine: Engine): string => {
  const statement = engine.prepare(`SELECT ${expressions.join(', ')} FROM (SELECT ? AS x, ? AS y)`);
  const hash = createHash('sha256');
  const bits = Buffer.alloc(8);
  for (let at = 1; at <= argumentCount; at++) {
    for (const value of statement.all({ anonymous: argumentsAt(at) }, false)[0] ?? []) {
      bits.writeDoubleLE(typeof value === 'number' ? value : Number.NaN);
      hash.update(bits);
    }
  }
  return hash.digest('hex').slice(0, digestDigits);
};

/** The compiler's name does not affect results. */
const optionsSql = `SELECT compile_options FROM temp.pragma_compile_options
  WHERE compile_options NOT LIKE 'COMPILER=%' ORDER BY 1`;

const functionsSql = `SELECT name || '/' || narg FROM temp.pragma_function_list
  UNION SELECT name FROM temp.pragma_module_list ORDER BY 1`;

/** What identifies an engine. */
export interface EngineIdentity {
  /**
   * Space-separated `name=value` pairs, under 200 printable ASCII characters. `floats` and `arch`
   * decide whether two nodes are compatible; the others identify the build.
   */
  readonly fingerprint: string;
  /** `VERSION/BUILD/ARITHMETIC`: Stockade's version, and two short digests of the fingerprint. */
  readonly id: string;
}

const identify = (engine: Engine): EngineIdentity => {
  const digestOf = (sql: string): string =>
    sha256(engine.prepare(sql).all(noBindings, false).join('\n'));
  const extensions = operatorExtensions().map(({ sha256 }) => sha256);
  const build = [
    `sqlite=${String(engine.value('SELECT sqlite_version()'))}`,
    `source=${digestOf('SELECT sqlite_source_id()')}`,
    `options=${digestOf(optionsSql)}`,
    `functions=${digestOf(functionsSql)}`,
    `extensions=${sha256(JSON.stringify([engine.value('SELECT vec_version()'), extensions]))}`,
  ].join(' ');
  const arithmetic = `arch=${process.arch} floats=${floatDigest(engine)}`;
  const digests = [build, arithmetic].map((part) => sha256(part).slice(0, idDigits));
  return { fingerprint: `${build} ${arithmetic}`, id: [version, ...digests].join('/') };
};

/** By the version of SQLite. */
const identities = new Map<string, EngineIdentity>();

/** The engine of this process. The first call takes about 30 ms. */
export const ownEngine = (): EngineIdentity => {
  const known = identities.get(currentSqlite());
  if (known !== undefined) return known;
  // A new connection, because SQLite registers some modules only when a statement uses them.
  using engine = openEngine(':memory:', { readonly: false });
  using _functions = defineDeterministicFunctions(engine);
  const identity = identify(engine);
  identities.set(currentSqlite(), identity);
  return identity;
};

/** Whether the engines with these IDs compute the same floating-point results. */
export const haveSameArithmetic = (id: string, otherId: string): boolean =>
  id.slice(-idDigits) === otherId.slice(-idDigits);

/** Whether the engines with these IDs have the same SQLite build, functions and extensions. */
export const haveSameBuild = (id: string, otherId: string): boolean =>
  id === otherId || id.split('/').at(-2) === otherId.split('/').at(-2);
