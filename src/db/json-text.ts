// Values as JSON text, the way Go's encoder writes them: clients of rqlite compare bytes. It knows
// JSON and nothing of results.

// Go escapes what would be markup in a page, and the two line ends that JavaScript once refused.
const special = /[\p{Cc}"\\<>&\u2028\u2029]/u;
const specials = /[\p{Cc}"\\<>&\u2028\u2029]/gu;

const shortEscapes: Readonly<Record<string, string>> = {
  '"': '\\"',
  '\\': '\\\\',
  '\b': '\\b',
  '\f': '\\f',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
};

// The class of control characters also holds 7f to 9f, which JSON leaves as they are.
const escaped = (character: string): string =>
  character >= '\u007f' && character <= '\u009f'
    ? character
    : (shortEscapes[character] ?? unicodeEscape(character));

const unicodeEscape = (character: string): string =>
  `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** A string with its quotes. */
export const jsonString = (text: string): string =>
  special.test(text) ? `"${text.replace(specials, escaped)}"` : `"${text}"`;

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
  return charactersOf(bytes)
    .map((character) => character ?? '\ufffd')
    .join('');
};

/** Bytes as the JSON string of their text; what is not UTF-8 becomes an escape, as in Go. */
export const jsonText = (bytes: Uint8Array): string => {
  const text = textOf(bytes);
  if (!text.includes('\ufffd')) return jsonString(text);
  const parts = charactersOf(bytes).map((character) =>
    character === undefined ? '\\ufffd' : jsonString(character).slice(1, -1),
  );
  return `"${parts.join('')}"`;
};

const sequenceLength = (first: number): number =>
  first < 0x80 ? 1 : first < 0xc2 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf5 ? 4 : 0;

const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

const decoded = (bytes: Uint8Array): string | undefined => {
  try {
    return strict.decode(bytes);
  } catch {
    return undefined;
  }
};

/** Undefined for each byte that is no part of one. */
const charactersOf = (bytes: Uint8Array): readonly (string | undefined)[] => {
  const characters: (string | undefined)[] = [];
  for (let at = 0; at < bytes.length; ) {
    const length = sequenceLength(bytes[at] ?? 0);
    const whole = length > 0 && at + length <= bytes.length;
    const text = whole ? decoded(bytes.subarray(at, at + length)) : undefined;
    characters.push(text);
    at += text === undefined ? 1 : length;
  }
  return characters;
};

/** Bytes as base64 with padding, or as an array of numbers. */
export const jsonBytes = (bytes: Uint8Array, asArray: boolean): string =>
  asArray
    ? `[${bytes.join(',')}]`
    : `"${Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64')}"`;
