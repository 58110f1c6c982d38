// Encodes values as JSON exactly as Go's encoding/json does, for compatibility with rqlite.

// Go also escapes HTML markup, U+2028 and U+2029.
const needsEscape = /[\p{Cc}"\\<>&\u2028\u2029]/u;

const unicodeEscape = (character: string): string =>
  `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** A string with its quotes. */
export const jsonString = (text: string): string =>
  needsEscape.test(text) ? escapeMarkup(JSON.stringify(text.toWellFormed())) : `"${text}"`;

/** A REAL: shortest form that reads back equal; JSON has no infinities, they become null. */
export const jsonReal = (value: number): string => {
  if (value === 0) return Object.is(value, -0) ? '-0' : '0';
  return Number.isFinite(value) ? String(value) : 'null';
};

/** What Go escapes and JSON.stringify does not. */
const markup = /[<>&\u2028\u2029]/g;

const markupCharacters = ['<', '>', '&', '\u2028', '\u2029'];

/** Adds Go's extra escapes to JSON. Most input needs none, and `includes` is faster. */
export const escapeMarkup = (json: string): string =>
  markupCharacters.some((character) => json.includes(character))
    ? json.replace(markup, unicodeEscape)
    : json;

const decodeUtf8 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('utf8');

/** Bytes as text: every byte that is not part of valid UTF-8 becomes one U+FFFD, as in Go. */
export const textFromBytes = (bytes: Uint8Array): string => {
  const text = decodeUtf8(bytes);
  // The decoder joins the bytes of a cut-off sequence into one replacement; Go does not.
  if (!text.includes('\ufffd')) return text;
  return validRunsOf(bytes).join('\ufffd');
};

const sequenceLength = (first: number): number =>
  first < 0x80 ? 1 : first < 0xc2 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf5 ? 4 : 0;

/** Length of the UTF-8 sequence at `at`, or 0 if invalid (Unicode Standard, table 3-7). */
const characterLength = (bytes: Uint8Array, at: number): number => {
  const first = bytes[at] ?? 0;
  const length = sequenceLength(first);
  for (let offset = 1; offset < length; offset += 1) {
    if (((bytes[at + offset] ?? 0) & 0xc0) !== 0x80) return 0;
  }
  const second = bytes[at + 1] ?? 0;
  const isOverlong = (first === 0xe0 && second < 0xa0) || (first === 0xf0 && second < 0x90);
  const isOutOfRange = (first === 0xed && second > 0x9f) || (first === 0xf4 && second > 0x8f);
  return isOverlong || isOutOfRange ? 0 : length;
};

/** Splits the input at each invalid byte. */
const validRunsOf = (bytes: Uint8Array): readonly string[] => {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const runs: string[] = [];
  let from = 0;
  for (let at = 0; at < bytes.length;) {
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
