// Durations in the notation of Go's time.ParseDuration, which rqlite uses: `1h30m`, `250ms`.

const unitsMs: ReadonlyMap<string, number> = new Map([
  ['ns', 1e-6],
  ['us', 1e-3],
  ['µs', 1e-3],
  ['μs', 1e-3],
  ['ms', 1],
  ['s', 1000],
  ['m', 60_000],
  ['h', 3_600_000],
  ['d', 86_400_000],
]);

/** Go counts nanoseconds in 63 bits. */
const durationMsMax = 2 ** 63 / 1e6;
const textLengthMax = 64;
// Both micro signs are escaped: one character beyond Latin-1 doubles the memory of a bundle.
const componentPattern = /(\d+\.?\d*|\.\d+)([a-z\u00b5\u03bc]+)/y;

const parse = (text: string): number | undefined => {
  if (text.length > textLengthMax) return undefined;
  const sign = text.startsWith('-') ? -1 : 1;
  const unsigned = /^[+-]/.test(text) ? text.slice(1) : text;
  if (unsigned === '0') return 0;
  let totalMs = 0;
  let offset = 0;
  while (offset < unsigned.length) {
    componentPattern.lastIndex = offset;
    const match = componentPattern.exec(unsigned);
    const unitMs = unitsMs.get(match?.[2] ?? '');
    if (match === null || unitMs === undefined) return undefined;
    totalMs += Number(match[1]) * unitMs;
    offset += match[0].length;
  }
  return offset === 0 || totalMs >= durationMsMax ? undefined : sign * totalMs;
};

/** Parses a setting or flag to whole milliseconds; undefined if invalid. Accepts days: `30d`. */
export const parseDurationMs = (text: string): number | undefined => {
  const ms = parse(text);
  return ms === undefined || ms < 0 ? undefined : Math.round(ms);
};

/** Parses exactly what Go accepts, to milliseconds that may be negative or fractional. */
export const parseGoDurationMs = (text: string): number | undefined =>
  text.includes('d') ? undefined : parse(text);

/** Formats milliseconds as Go does, to the microsecond: `1.5s`, `250ms`, `80µs`. */
export const formatGoDuration = (ms: number): string => {
  const microseconds = Math.round(ms * 1000);
  if (microseconds === 0) return '0s';
  if (microseconds < 1000) return `${microseconds}µs`;
  if (microseconds < 1_000_000) return `${microseconds / 1000}ms`;
  const seconds = microseconds / 1_000_000;
  const minutes = Math.floor(seconds / 60);
  if (minutes === 0) return `${seconds}s`;
  const rest = `${minutes % 60}m${Number((seconds - minutes * 60).toFixed(6))}s`;
  return minutes < 60 ? rest : `${Math.floor(minutes / 60)}h${rest}`;
};
