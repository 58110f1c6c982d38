// Names as SQLite compares and quotes them. Beyond ASCII case counts: `É` and `é` are two tables,
// and `ſelect` is no keyword, whatever JavaScript makes of them.

const notAscii = /\P{ASCII}/u;

/** In lower case: names that are equal then are one to SQLite. */
export const folded = (name: string): string =>
  notAscii.test(name)
    ? name.replaceAll(/[A-Z]+/g, (part) => part.toLowerCase())
    : name.toLowerCase();

/** In upper case, where the word may be a keyword. */
export const asKeyword = (word: string): string =>
  notAscii.test(word) ? word : word.toUpperCase();

/** For a statement of our own making. */
export const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** A text, for such a statement. */
export const literal = (text: string): string => `'${text.replaceAll("'", "''")}'`;

/** What a rowid is called, unless a column is. */
export const rowidNames: readonly string[] = ['rowid', '_rowid_', 'oid'];
