// Whether a JSON text is nested deeper than anything that is read: JSON.parse takes half a
// microsecond for each level, so a body of a mebibyte would hold up everybody for half a second.

/** Texts shorter than this hold up nobody for long, whatever is in them. */
const scannedLengthMin = 16 * 1024;

const [quote, backslash] = [0x22, 0x5c];
/** Of a square bracket; a curly one differs in the bit that is set here. */
const [opening, closing, curly] = [0x7b, 0x7d, 0x20];

/** Index of the quote that ends the string which begins at `at`; -1 when there is none. */
const endOfString = (source: Buffer, at: number): number => {
  for (let end = at + 1; end < source.length; end += 1) {
    if (source[end] === quote) return end;
    if (source[end] === backslash) end += 1;
  }
  return -1;
};

/** False also for a text that is not JSON, unless it is too deep before that shows. */
export const isTooDeep = (source: Buffer, depthMax: number): boolean => {
  if (source.length < scannedLengthMin) return false;
  let depth = 0;
  for (let at = 0; at < source.length; at += 1) {
    const code = source[at] ?? 0;
    if (code === quote) {
      at = endOfString(source, at);
      if (at < 0) return false;
    } else if ((code | curly) === opening) {
      depth += 1;
      if (depth > depthMax) return true;
    } else if ((code | curly) === closing) depth -= 1;
  }
  return false;
};
