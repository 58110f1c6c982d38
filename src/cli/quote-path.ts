// Quotes paths in the commands that are printed to be pasted.

/** For a POSIX shell. A plain path stays as it is. */
export const quotePath = (path: string): string =>
  /^[A-Za-z0-9_./-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`;
