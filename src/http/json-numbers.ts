// Numbers for which JSON.parse alone is not enough: those of 16 characters or more (beyond 2^53),
// and integers written as reals (`1.0`, `1e3`). A reviver would be called for every value,
// at 3 µs each; so they are taken out before, and numbers that no other can be stand in for them.

/** Part of each of them. It may match inside a string; that only costs time. */
const delicatePart = /\d(?:[\d.]{15}|\.0|[eE])/;
const delicate = /^.{16}|\.0+$|[eE]/;
const jsonNumber = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;

/** Stands for the first of them; whatever else is as large has been taken out. */
export const firstStandIn = 1e15;

/** JSON with stand-ins, and what they stand for as it was written. */
export interface SteadyJson {
  readonly text: string;
  readonly numbers: readonly string[];
}

const [quote, backslash, colon] = [0x22, 0x5c, 0x3a];

/** Digits, signs, the point, `e` and `E`. */
const isOfNumber = (code: number): boolean =>
  (code >= 0x2b && code <= 0x39 && code !== 0x2c) || (code | 0x20) === 0x65;

/** Where the string that opens at `open` has its closing quote. */
const closeOf = (source: string, open: number): number => {
  let at = open + 1;
  while (at < source.length && source.charCodeAt(at) !== quote) {
    at += source.charCodeAt(at) === backslash ? 2 : 1;
  }
  return at;
};

const none: readonly string[] = [];

/** What is no JSON stays none. */
export const withStandIns = (source: string): SteadyJson => {
  if (!delicatePart.test(source)) return { text: source, numbers: none };
  const numbers: string[] = [];
  let [text, copied] = ['', 0];
  for (let at = 0; at < source.length; at += 1) {
    const from = at;
    while (isOfNumber(source.charCodeAt(at))) at += 1;
    const written = at - from > 2 ? source.slice(from, at) : undefined;
    if (written !== undefined && delicate.test(written) && jsonNumber.test(written)) {
      text += `${source.slice(copied, from)}${firstStandIn + numbers.length}`;
      numbers.push(written);
      copied = at;
    }
    if (source.charCodeAt(at) === quote) at = closeOf(source, at);
  }
  return { text: text + source.slice(copied), numbers };
};

/** How many keys all objects of valid JSON have together, as written. */
export const keysIn = (source: string): number => {
  let keys = 0;
  for (let at = 0; at < source.length; at += 1) {
    const code = source.charCodeAt(at);
    if (code === colon) keys += 1;
    else if (code === quote) at = closeOf(source, at);
  }
  return keys;
};
