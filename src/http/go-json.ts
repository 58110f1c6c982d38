// Reproduces rqlite's JSON output where it differs from JSON.stringify: the escaping of `<`, `>`
// and `&`, and the layout of `pretty`. Numbers are never parsed, so no digits are lost.

export const jsonType = 'application/json; charset=utf-8';

const escapes = ['003c', '003e', '0026', '2028', '2029'].map(
  (hex) => [String.fromCharCode(Number.parseInt(hex, 16)), `\\u${hex}`] as const,
);

/** Encodes a JSON string with Go's HTML escaping. */
export const goJsonString = (text: string): string =>
  escapes.reduce(
    (json, [character, escapeSequence]) => json.replaceAll(character, escapeSequence),
    JSON.stringify(text),
  );

/** Longer JSON stays compact: indenting can grow it tenfold and blocks the event loop. */
const prettyBytesMax = 1024 * 1024;

const indentBytes = 4;
const [quote, backslash, comma, colon, newline] = [0x22, 0x5c, 0x2c, 0x3a, 0x0a];

/** Writes the indented form into a buffer of spaces, as far as it fits. Returns its length. */
const writeIndented = (compact: Uint8Array, target: Uint8Array): number => {
  let [length, level] = [0, 0];
  let [followsOpening, inString, isEscaped] = [false, false, false];
  const put = (byte: number, spaces: number): void => {
    if (length < target.length) target[length] = byte;
    length += 1 + spaces;
  };
  for (const byte of compact) {
    if (inString) {
      put(byte, 0);
      inString = isEscaped || byte !== quote;
      isEscaped = !isEscaped && byte === backslash;
      continue;
    }
    // Brackets and braces differ by this bit.
    const isClosing = (byte | 0x20) === 0x7d;
    if (isClosing) level -= 1;
    if (followsOpening !== isClosing) put(newline, level * indentBytes);
    put(byte, byte === colon ? 1 : 0);
    if (byte === comma) put(newline, level * indentBytes);
    followsOpening = (byte | 0x20) === 0x7b;
    if (followsOpening) level += 1;
    inString = byte === quote;
  }
  return length;
};

/** Indents compact JSON as Go does, with four spaces per level. */
export const prettyParts = (parts: readonly Buffer[]): readonly Buffer[] => {
  if (parts.reduce((sum, { length }) => sum + length, 0) > prettyBytesMax) return parts;
  const compact = Buffer.concat(parts);
  const pretty = Buffer.alloc(writeIndented(compact, Buffer.alloc(0)), ' ');
  writeIndented(compact, pretty);
  return [pretty];
};

export const prettyJson = (compact: string): string => prettyParts([Buffer.from(compact)]).join('');
