// SQLite ends a `--` comment only at a line feed. In a script whose lines end with a carriage
// return alone, one comment would hide all later lines, such as the WHERE of a DELETE.

const quotesAndComments = /'[^']*'?|"[^"]*"?|\/\*.*?(?:\*\/|$)|--.*/gs;

/** Whether a comment hides other lines. `text` is a script up to its first line feed. */
export const hidesLines = (text: string): boolean => {
  if (!text.includes('\r')) return false;
  const last = text.match(quotesAndComments)?.at(-1);
  return last?.startsWith('--') === true && last.trimEnd().includes('\r');
};

/** Follows a subject, as in "line 1 ...". */
export const hiddenLinesReason = String.raw`ends with a carriage return alone, so a comment would hide the later lines; convert the file with: tr '\r' '\n' < FILE > NEW_FILE`;
