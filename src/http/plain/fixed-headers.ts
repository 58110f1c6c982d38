// Headers that are the same for many answers: as Node's response takes them, and as the bytes that
// they become, made once.

/** See above. */
export interface FixedHeaders {
  /** Names and values in turn. */
  readonly list: readonly string[];
  /** The same as lines, each with its end. */
  readonly lines: Buffer;
}

/** What a value may hold: anything but control characters (RFC 9110, 5.5), as Node has it. */
const wrongValue = /[^\t\x20-\x7e\x80-\xff]/;

/** Names and values in turn, as lines. @throws TypeError for a value that would end its line */
export const headerLines = (list: readonly string[]): string => {
  let text = '';
  for (let at = 0; at < list.length; at += 2) {
    const value = list[at + 1] ?? '';
    if (wrongValue.test(value)) throw new TypeError(`Invalid character in header ${list[at]}`);
    text += `${list[at]}: ${value}\r\n`;
  }
  return text;
};

/** @throws TypeError for a value that cannot be one */
export const fixedHeaders = (list: readonly string[]): FixedHeaders => ({
  list,
  lines: Buffer.from(headerLines(list), 'latin1'),
});
