// A database file that SQLite calls damaged. For the node's process too, which loads no engine.

/** Whether a message names an error by which SQLite calls the file itself damaged, or cut short. */
export const tellsOfDamage = (message: string): boolean =>
  /\(SQLITE_(?:CORRUPT|NOTADB|IOERR_SHORT_READ)\)/.test(message);

/** What is to be done with a node whose database is damaged. */
export const damageAdvice = 'no restart mends that: see "A damaged database" in docs/DISASTERS.md';

/**
 * What is to be done with a node whose log or database is lost; its directory may be the last one.
 */
export const rejoinAdvice =
  'Where other nodes go on, remove this one there and let it join again with an empty directory; keep its authority directory, if it has one. Where none does, keep this directory: "A log or a database cannot be read" in docs/DISASTERS.md.';
