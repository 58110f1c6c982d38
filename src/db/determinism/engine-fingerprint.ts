// Identifies the SQLite build and its floating-point behaviour. Peers compare fingerprints, because
// replicas must compute the same results from the same statements.
import { createHash } from 'node:crypto';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';

/** Hexadecimal digits kept of each digest. */
const digestDigits = 16;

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

/**
 * Returns space-separated `name=value` pairs, under 200 printable ASCII characters. `floats` and
 * `arch` decide whether two nodes are compatible; the others identify the build. The deterministic
 * functions must be defined on the connection.
 */
export const engineFingerprint = (engine: Engine): string => {
  const options = engine
    .prepare('SELECT compile_options FROM temp.pragma_compile_options ORDER BY 1')
    .all(noBindings, false)
    // The compiler's name does not affect results.
    .map(([option]) => String(option))
    .filter((option) => !option.startsWith('COMPILER='));
  return [
    `sqlite=${String(engine.value('SELECT sqlite_version()'))}`,
    `source=${sha256(String(engine.value('SELECT sqlite_source_id()')))}`,
    `options=${sha256(options.join('\n'))}`,
    `arch=${process.arch}`,
    `floats=${floatDigest(engine)}`,
  ].join(' ');
};
