// Sizes SQLite's page cache for integrity checks. A check looks up each row in each index, in
// random order, and takes three times as long once an index exceeds the cache. The size grows with
// the node's memory budget, and reaches child processes in an environment variable.

const variable = 'STOCKADE_INHERITED_CHECK_CACHE';
/**
 * The part of the budget that other work needs. If the cache took from it, the node would exceed
 * its budget during a load, and end the load.
 */
const reservedBytes = 384 * 1024 * 1024;
/** The cache's share of the rest of the budget. */
const budgetShare = 1 / 8;
/** A connection's default size. It also applies in a command, which has no memory budget. */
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
