// Where SQLite puts what does not fit into memory. It has one way to be told: a variable of the
// environment, which it looks at when it is used first.

/** From now on into `directory`, not where other programs and users put theirs. */
export const spillInto = (directory: string): void => {
  process.env['SQLITE_TMPDIR'] = directory;
};
