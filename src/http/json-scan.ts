// Scans of JSON text that make up for what JSON.parse lacks: a depth limit, exact numbers, and the
// detection of duplicate keys.

/** Shorter text parses quickly at any depth. */
const scannedLengthMin = 16 * 1024;

const [quote, backslash, colon] = [0x22, 0x5c, 0x3a];
/** Setting the bit `braceBit` turns a square bracket into the matching brace. */
const [opening, closing, braceBit] = [0x7b, 0x7d, 0x20];

/** The index of the closing quote of the string that starts at `at`, or -1. */
const findClosingQuoteByte = (source: Buffer, at: number): number => {
  for (let end = at + 1; end < source.length; end += 1) {
    if (source[end] === quote) return end;
    if (source[end] === backslash) end += 1;
  }
  return -1;
};

/** A mebibyte of nested brackets would block JSON.parse for half a second. */
export const isTooDeep = (source: Buffer, depthMax: number): boolean => {
  if (source.length < scannedLengthMin) return false;
  let depth = 0;
  for (let at = 0; at < source.length; at += 1) {
    const code = source[at] ?? 0;
    if (code === quote) {
      at = findClosingQuoteByte(source, at);
      if (at < 0) return false;
    } else if ((code | braceBit) === opening) {
      depth += 1;
      if (depth > depthMax) return true;
    } else if ((code | braceBit) === closing) depth -= 1;
  }
  return false;
};

/** A quick test for numbers that need a placeholder. A match inside a string only costs time. */
const lossyNumberHint = /\d(?:[\d.]{15}|\.0|[eE])/;
const lossyNumber = /^.{16}|\.0+$|[eE]/;
const jsonNumber = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;

/** The first placeholder. Every actual number this large has been replaced. */
export const firstPlaceholder = 1e15;

/** JSON with placeholders, and the source text of the numbers that they replace. */
export interface ExactJson {
  readonly text: string;
  readonly numbers: readonly string[];
}

/** Digits, signs, the point, `e` and `E`. */
const isNumberCharacter = (code: number): boolean =>
  (code >= 0x2b && code <= 0x39 && code !== 0x2c) || (code | 0x20) === 0x65;

/** The index of the closing quote of the string that starts at `open`. */
const findClosingQuote = (source: string, open: number): number => {
  let at = open + 1;
  while (at < source.length && source.charCodeAt(at) !== quote) {
    at += source.charCodeAt(at) === backslash ? 2 : 1;
  }
  return at;
};

const noNumbers: readonly string[] = [];

/**
 * Replaces the numbers that JSON.parse would change: long ones (beyond 2^53) and integers written
 * as reals (`1.0`, `1e3`). A reviver would cost 3 µs for every value. Invalid JSON stays invalid.
 */
export const withPlaceholders = (source: string): ExactJson => {
  if (!lossyNumberHint.test(source)) return { text: source, numbers: noNumbers };
  const numbers: string[] = [];
  let [text, copiedLength] = ['', 0];
  for (let at = 0; at < source.length; at += 1) {
    const from = at;
    while (isNumberCharacter(source.charCodeAt(at))) at += 1;
    const literal = at - from > 2 ? source.slice(from, at) : undefined;
    if (literal !== undefined && lossyNumber.test(literal) && jsonNumber.test(literal)) {
      text += `${source.slice(copiedLength, from)}${firstPlaceholder + numbers.length}`;
      numbers.push(literal);
      copiedLength = at;
    }
    if (source.charCodeAt(at) === quote) at = findClosingQuote(source, at);
  }
  return { text: text + source.slice(copiedLength), numbers };
};

/** Counts the keys in valid JSON, including duplicates. */
export const countKeys = (source: string): number => {
  let keys = 0;
  for (let at = 0; at < source.length; at += 1) {
    const code = source.charCodeAt(at);
    if (code === colon) keys += 1;
    else if (code === quote) at = findClosingQuote(source, at);
  }
  return keys;
};
