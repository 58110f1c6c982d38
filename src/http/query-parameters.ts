// Parses query strings by rqlite's rules. Keys are case-sensitive, the first of repeated keys wins,
// and unknown keys are ignored. A flag is true if present, even as `?pretty=false`. Durations use
// Go's syntax. Every known parameter is validated on every route.

import type { Level } from '#protocol/forward.ts';
import { parseGoDurationMs } from '#text/duration.ts';
import { queryKeysMax } from './limits.ts';

/** The parsed query string, with defaults filled in. */
export interface QueryParameters {
  /** The statement of a GET; undefined when absent, never empty. */
  readonly q: string | undefined;
  readonly pretty: boolean;
  readonly timings: boolean;
  readonly associative: boolean;
  readonly blobArray: boolean;
  readonly rawValues: boolean;
  readonly qualifyColumns: boolean;
  readonly transaction: boolean;
  readonly redirect: boolean;
  readonly raftIndex: boolean;
  readonly level: Level | 'auto';
  /** 0 for no limit. */
  readonly freshnessMs: number;
  readonly freshnessStrict: boolean;
  readonly linearizableTimeoutMs: number;
  /** The timeout of waits and of calls to other nodes. Never negative. */
  readonly timeoutMs: number;
  /** How long a follower waits for the leader's response to a write. */
  readonly forwardedWriteMs: number;
  /** The time limit of the statements; undefined for the server's default. */
  readonly dbTimeoutMs: number | undefined;
  readonly queue: boolean;
  readonly wait: boolean;
  readonly replace: boolean;
  readonly noLeader: boolean;
  readonly sync: boolean;
  readonly nonVoters: boolean;
  /** `/nodes?ver=2`: the list form. */
  readonly listForm: boolean;
  readonly key: string | undefined;
  /** The format of a backup. Unknown values mean `file`. */
  readonly format: 'file' | 'sql' | 'delete';
  readonly compress: boolean;
  readonly vacuum: boolean;
  /** The tables to include; empty for all. */
  readonly tables: readonly string[];
  /** The first log index of a change stream: undefined for the next, NaN if invalid. */
  readonly from: number | undefined;
  /** Log entries to keep after a snapshot; 0 for the default. */
  readonly trailingLogs: number;
}

const timeoutMsDefault = 30_000;
const linearizableTimeoutMsDefault = 10_000;
/** Longer waits are clamped, since an idle connection is closed soon after this. */
const timeoutMsMax = 110_000;
/**
 * The maximum of `db.statementDeadlineMs`. Clamped because the value is forwarded to the leader.
 */
const dbTimeoutMsMax = 3_600_000;
/**
 * The leader enforces the limits of a write, and the connection to a silent leader is closed within
 * seconds. Giving up earlier would only make the outcome of a long migration unknown.
 */
const forwardedWriteMsMax = 2 * dbTimeoutMsMax;

/** The parameters of an empty query string. */
export const parametersDefault: QueryParameters = Object.freeze({
  q: undefined,
  pretty: false,
  timings: false,
  associative: false,
  blobArray: false,
  rawValues: false,
  qualifyColumns: false,
  transaction: false,
  redirect: false,
  raftIndex: false,
  level: 'weak',
  freshnessMs: 0,
  freshnessStrict: false,
  linearizableTimeoutMs: linearizableTimeoutMsDefault,
  timeoutMs: timeoutMsDefault,
  forwardedWriteMs: forwardedWriteMsMax,
  dbTimeoutMs: undefined,
  queue: false,
  wait: false,
  replace: false,
  noLeader: false,
  sync: false,
  nonVoters: false,
  listForm: false,
  key: undefined,
  format: 'file',
  compress: false,
  vacuum: false,
  tables: [],
  from: undefined,
  trailingLogs: 0,
});

/**
 * Parses a query string, without its `?`.
 *
 * @returns an error message if it is invalid, in rqlite's wording where it has one
 */
export const parseQueryParameters = (query: string): QueryParameters | string => {
  if (query === '') return parametersDefault;
  if (query.length > cachedCharactersMax) return parseUncached(query);
  const cached = cache.get(query);
  if (cached !== undefined) return cached;
  const parameters = parseUncached(query);
  if (typeof parameters === 'string' || parameters.q !== undefined) return parameters;
  if (cache.size >= cacheEntriesMax) cache.clear();
  // Copy the string: a slice would keep the whole URL in memory.
  const copy = structuredClone(query);
  cache.set(copy, parseUncached(copy));
  return parameters;
};

/** Clients repeat the same few options, so query strings without SQL are cached. */
const cache = new Map<string, QueryParameters | string>();
const cacheEntriesMax = 64;
const cachedCharactersMax = 128;

const parseUncached = (query: string): QueryParameters | string => {
  const values = parsePairs(query);
  if (typeof values === 'string') return values;
  const fault = findInvalidValue(values);
  if (fault !== undefined) return fault;
  const durationMs = (key: string, defaultMs: number): number => {
    const text = values.get(key);
    return Math.max(0, text === undefined ? defaultMs : (parseGoDurationMs(text) ?? defaultMs));
  };
  const waitMs = (key: string, defaultMs: number): number =>
    Math.min(durationMs(key, defaultMs), timeoutMsMax);
  const dbTimeoutMs = Math.min(durationMs('db_timeout', 0), dbTimeoutMsMax);
  return {
    q: values.get('q'),
    pretty: values.has('pretty'),
    timings: values.has('timings'),
    associative: values.has('associative'),
    blobArray: values.has('blob_array'),
    rawValues: values.has('raw_values'),
    qualifyColumns: values.has('qualify_columns'),
    transaction: values.has('transaction'),
    redirect: values.has('redirect'),
    raftIndex: values.has('raft_index'),
    level: parseLevel(values.get('level')),
    freshnessMs: durationMs('freshness', 0),
    freshnessStrict: values.has('freshness_strict'),
    linearizableTimeoutMs: waitMs('linearizable_timeout', linearizableTimeoutMsDefault),
    timeoutMs: waitMs('timeout', timeoutMsDefault),
    forwardedWriteMs: Math.min(durationMs('timeout', forwardedWriteMsMax), forwardedWriteMsMax),
    dbTimeoutMs: dbTimeoutMs === 0 ? undefined : dbTimeoutMs,
    queue: values.has('queue'),
    wait: values.has('wait'),
    // Unlike rqlite's flags, this one destroys data: `replace=false` must not set it.
    replace: ['', 'true', '1'].includes(values.get('replace') ?? 'false'),
    noLeader: values.has('noleader'),
    sync: values.has('sync'),
    nonVoters: values.has('nonvoters'),
    listForm: values.get('ver') === '2',
    key: values.get('key') || undefined,
    format: parseFormat(values.get('fmt')),
    compress: values.has('compress'),
    vacuum: values.has('vacuum'),
    tables: parseTables(values.get('tables')),
    from: parseIntegerOrNaN(values.get('from')),
    trailingLogs: parseInteger(values.get('trailing_logs')),
  };
};

/** Unknown and empty levels mean `weak`, as in rqlite. */
const parseLevel = (text: string | undefined): Level | 'auto' => {
  const level = text?.toLowerCase() ?? '';
  switch (level) {
    case 'none':
    case 'linearizable':
    case 'strong':
    case 'auto':
      return level;
    default:
      return 'weak';
  }
};

const parseFormat = (text: string | undefined): QueryParameters['format'] => {
  const format = text?.toLowerCase();
  return format === 'sql' || format === 'delete' ? format : 'file';
};

const parseTables = (text: string | undefined): readonly string[] =>
  (text ?? '')
    .split(',')
    .map((name) => name.trim())
    .filter((name) => name !== '');

const parseInteger = (text: string | undefined): number =>
  Math.min(Math.max(0, Number(text ?? 0)), Number.MAX_SAFE_INTEGER);

/** For a parameter unknown to rqlite. An invalid value must not fail routes that ignore it. */
const parseIntegerOrNaN = (text: string | undefined): number | undefined => {
  if (text === undefined) return undefined;
  return isInteger(text) ? parseInteger(text) : Number.NaN;
};

const durationKeys = ['timeout', 'freshness', 'db_timeout', 'linearizable_timeout'] as const;
const integerKeys = ['retries', 'trailing_logs'] as const;
/** rqlite accepts 64-bit integers. */
const isInteger = (text: string): boolean =>
  /^[+-]?\d{1,64}$/.test(text) &&
  BigInt.asIntN(64, BigInt(text.replace('+', ''))) === BigInt(text.replace('+', ''));

const findInvalidValue = (values: ReadonlyMap<string, string>): string | undefined => {
  for (const key of durationKeys) {
    const text = values.get(key);
    if (text !== undefined && parseGoDurationMs(text) === undefined) {
      return `${key} is not a valid duration`;
    }
  }
  for (const key of integerKeys) {
    const text = values.get(key);
    if (text !== undefined && !isInteger(text)) return `${key} is not a valid integer`;
  }
  if (values.has('freshness_strict') && !values.has('freshness')) {
    return 'freshness_strict requires freshness';
  }
  return values.get('q') === '' ? 'query parameter not set' : undefined;
};

const parsePairs = (query: string): ReadonlyMap<string, string> | string => {
  const values = new Map<string, string>();
  let pairs = 0;
  for (const pair of query.split('&')) {
    if (pair === '') continue;
    pairs += 1;
    if (pairs > queryKeysMax) return `more than ${queryKeysMax} query parameters`;
    if (pair.includes(';')) return 'invalid semicolon separator in query';
    const equals = pair.indexOf('=');
    const key = decodeComponent(equals < 0 ? pair : pair.slice(0, equals));
    const value = decodeComponent(equals < 0 ? '' : pair.slice(equals + 1));
    if (key === undefined || value === undefined) return describeEscapeError(pair);
    if (!values.has(key)) values.set(key, value);
  }
  return values;
};

const decodeComponent = (text: string): string | undefined => {
  if (!text.includes('%') && !text.includes('+')) return text;
  try {
    return decodeURIComponent(text.replaceAll('+', ' '));
  } catch {
    return undefined;
  }
};

const describeEscapeError = (pair: string): string => {
  const invalidEscape = /%(?![0-9a-fA-F]{2}).{0,2}/.exec(pair)?.[0];
  return invalidEscape === undefined
    ? 'the query holds bytes that are not UTF-8'
    : `invalid URL escape ${JSON.stringify(invalidEscape)}`;
};
