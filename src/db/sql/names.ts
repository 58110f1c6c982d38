// Compares and quotes names as SQLite does. Only ASCII letters are case-insensitive: `É` and `é`
// are different tables, and `ſelect` is not a keyword.

const notAscii = /\P{ASCII}/u;

/** Converts ASCII letters to lower case, for comparing names. */
export const foldCase = (name: string): string =>
  notAscii.test(name)
    ? name.replaceAll(/[A-Z]+/g, (part) => part.toLowerCase())
    : name.toLowerCase();

/** Converts a word to upper case if it could be a keyword. */
export const asKeyword = (word: string): string =>
  notAscii.test(word) ? word : word.toUpperCase();

/** Quotes an identifier. */
export const quoteName = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** Quotes a string literal. */
export const quoteString = (text: string): string => `'${text.replaceAll("'", "''")}'`;

/** The aliases of the rowid. A column of the same name hides an alias. */
export const rowidNames: readonly string[] = ['rowid', '_rowid_', 'oid'];
