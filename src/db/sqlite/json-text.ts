// Values as JSON text, the way Go's encoder writes them: clients of rqlite compare bytes. It knows
// JSON and nothing of results.

// Go escapes what would be markup in a page, and the two line ends that JavaScript once refused.
const special = /[\p{Cc}"\\<>&\u2028\u2029]/u;

const unicodeEscape = (character: string): string =>
  `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** A string with its quotes. */
export const jsonString = (text: string): string =>
  special.test(text) ? escapeMarkup(JSON.stringify(text.toWellFormed())) : `"${text}"`;

/** A REAL: shortest form that reads back equal; JSON has no infinities, they become null. */
export const jsonReal = (value: number): string => {
  if (value === 0) return Object.is(value, -0) ? '-0' : '0';
  return Number.isFinite(value) ? String(value) : 'null';
};

/** What Go escapes and JSON.stringify does not. */
const markup = /[<>&\u2028\u2029]/g;

const markupCharacters = ['<', '>', '&', '\u2028', '\u2029'];

/** JSON of another encoder as Go's. Most has nothing to escape, and needs no pattern. */
export const escapeMarkup = (json: string): string =>
  markupCharacters.some((one) => json.includes(one)) ? json.replace(markup, unicodeEscape) : json;

/** Escapes make a text six times as long at most: far from what a string can hold. */
export const plainCharactersMax = 4 * 1024 * 1024;

/**
 * Arrays with a comma between, at less cost than value by value. Undefined unless they hold only
 * null, numbers below 2^53 but -0, and texts that have `charactersMax` together at most.
 */
export const jsonOfPlainRows = (
  rows: readonly (readonly unknown[])[],
  charactersMax: number,
): string | undefined => {
  let left = Math.min(charactersMax, plainCharactersMax);
  for (const row of rows) {
    left -= row.length;
    for (const value of row) {
      if (typeof value === 'string') left -= value.length;
      else if (value !== null && !isPlainNumber(value)) return undefined;
    }
  }
  return left < 0 ? undefined : escapeMarkup(JSON.stringify(rows)).slice(1, -1);
};

const isPlainNumber = (value: unknown): boolean =>
  typeof value === 'number' && Math.abs(value) <= Number.MAX_SAFE_INTEGER && !Object.is(value, -0);

const textOf = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('utf8');

/** Bytes as text: every byte that is not part of valid UTF-8 becomes one U+FFFD, as in Go. */
export const textFromBytes = (bytes: Uint8Array): string => {
  const text = textOf(bytes);
  // The decoder joins the bytes of a cut-off sequence into one replacement; Go does not.
  if (!text.includes('\ufffd')) return text;
  return validRunsOf(bytes).join('\ufffd');
};

const sequenceLength = (first: number): number =>
  first < 0x80 ? 1 : first < 0xc2 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf5 ? 4 : 0;

/** Bytes of the character that begins there; 0: none does. Table 3-7 of the Unicode Standard. */
const characterLength = (bytes: Uint8Array, at: number): number => {
  const first = bytes[at] ?? 0;
  const length = sequenceLength(first);
  for (let more = 1; more < length; more += 1) {
    if (((bytes[at + more] ?? 0) & 0xc0) !== 0x80) return 0;
  }
  const second = bytes[at + 1] ?? 0;
  const isOverlong = (first === 0xe0 && second < 0xa0) || (first === 0xf0 && second < 0x90);
  const isNoScalar = (first === 0xed && second > 0x9f) || (first === 0xf4 && second > 0x8f);
  return isOverlong || isNoScalar ? 0 : length;
};

/** The texts between the bytes that are no part of a character. */
const validRunsOf = (bytes: Uint8Array): readonly string[] => {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const runs: string[] = [];
  let from = 0;
  for (let at = 0; at < bytes.length; ) {
    const length = characterLength(bytes, at);
    if (length === 0) {
      runs.push(buffer.toString('utf8', from, at));
      from = at + 1;
    }
    at += length || 1;
  }
  runs.push(buffer.toString('utf8', from));
  return runs;
};

/** Bytes as base64 with padding, or as an array of numbers. */
export const jsonBytes = (bytes: Uint8Array, asArray: boolean): string =>
  asArray
    ? `[${bytes.join(',')}]`
    : `"${Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64')}"`;
