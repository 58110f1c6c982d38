// Recognises database corruption. The node process imports this, so it must not load SQLite.

/** Whether a message contains SQLite's code for a corrupt or truncated file. */
export const indicatesCorruption = (message: string): boolean =>
  /\(SQLITE_(?:CORRUPT|NOTADB|IOERR_SHORT_READ)\)/.test(message);

/** The hint for a corrupt database. */
export const damageAdvice =
  'a restart will not fix this: see "A damaged database" in docs/guides/recovery.md';

/** The hint for an unreadable log or database. The directory may hold the last copy. */
export const rejoinAdvice =
  'If the cluster is still available, remove this node from it and let it join again with an empty directory; keep its authority directory, if it has one. Otherwise keep this directory and see "A log or a database cannot be read" in docs/guides/recovery.md.';
