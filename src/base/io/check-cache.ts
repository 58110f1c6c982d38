// The page cache with which SQLite compares a table with its indexes. That probes each index at
// random, and takes three times as long once an index exceeds the cache. The size follows the
// node's memory budget, and child processes inherit it.

const variable = 'STOCKADE_INHERITED_CHECK_CACHE';
/** A node needs this much for other work. With a larger cache, it would have to end a load. */
const reservedBytes = 384 * 1024 * 1024;
/** Of the budget beyond that. */
const budgetShare = 1 / 8;
/** The default of a connection, which a command keeps. */
const kibMin = 16_000;
const kibMax = 512 * 1024;

let kib = Number(process.env[variable] ?? kibMin);

/** Sets the size for this process and its future children. */
export const fitCheckCacheToBudget = (budgetBytes: number): void => {
  const bytes = (budgetBytes - reservedBytes) * budgetShare;
  kib = Math.max(kibMin, Math.min(Math.floor(bytes / 1024), kibMax));
};

/** The statement that gives a connection this cache. */
export const checkCachePragma = (): string => `PRAGMA cache_size = -${kib}`;

/** Passes the size on to a child process. */
export const checkCacheEnvironment = (): Readonly<Record<string, string>> =>
  kib === kibMin ? {} : { [variable]: String(kib) };
