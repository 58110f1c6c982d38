// Scans of JSON text that make up for what JSON.parse lacks: exact numbers, and the detection of
// duplicate keys.
import { findClosingQuote } from '#base/json/sliced-json.ts';

const [quote, colon] = [0x22, 0x3a];

/** A quick test for numbers that need a placeholder. A match inside a string only costs time. */
const lossyNumberHint = /\d(?:[\d.]{15}|\.0|[eE])/;
const lossyNumber = /^.{16}|\.0+$|[eE]/;
const numberRun = /[-+./\deE]+/y;
const jsonNumber = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;

/** The first placeholder. Every actual number this large, of either sign, has been replaced. */
export const firstPlaceholder = 1e15;

/** Digits, signs, the point, `e` and `E`. */
const isNumberCharacter = (code: number): boolean =>
  (code >= 0x2b && code <= 0x39 && code !== 0x2c) || (code | 0x20) === 0x65;

/**
 * Replaces the numbers that JSON.parse would change: long ones (beyond 2^53) and integers written
 * as reals (`1.0`, `1e3`). A reviver would cost 3 µs for every value. Invalid JSON stays invalid.
 *
 * @param placeholderOf gets the source text of each
 */
export const withPlaceholders = (
  source: string,
  placeholderOf: (literal: string) => number,
): string => {
  if (!lossyNumberHint.test(source)) return source;
  let [text, copiedLength] = ['', 0];
  for (let at = 0; at < source.length; at += 1) {
    const from = at;
    numberRun.lastIndex = at;
    if (isNumberCharacter(source.charCodeAt(at)) && numberRun.test(source))
      at = numberRun.lastIndex;
    const literal = at - from > 2 ? source.slice(from, at) : undefined;
    if (literal !== undefined && lossyNumber.test(literal) && jsonNumber.test(literal)) {
      text += `${source.slice(copiedLength, from)}${placeholderOf(literal)}`;
      copiedLength = at;
    }
    if (source.charCodeAt(at) === quote) at = findClosingQuote(source, at);
  }
  return text + source.slice(copiedLength);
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
