// Query strings, with rqlite's names. Keys are case-sensitive, the first of repeated keys wins, and
// durations use Go's syntax. A query is split by `parseQuery`, checked by `checkedQuery` unless
// `compat.rqlite` is on, validated by fastify against the route's `querySchema`, and converted by
// `parametersFrom`.

import type { ErrorObject } from 'ajv';
import { closest } from 'fastest-levenshtein';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { parseGoDurationMs } from '#base/text/duration.ts';
import { loadPlans } from '#protocol/backend.ts';
import { objectionKinds } from '#protocol/load-objections.ts';
import { queryKeysMax } from './limits.ts';

const flagValues = ['', 'true', '1', 'false', '0'];

const flag = (description: string) => oneOf(flagValues, `${description} (A flag.)`);

const duration = (description: string) =>
  Type.String({ description, format: 'go-duration', examples: ['1m30s'] });

const integer = (description: string) => Type.String({ description, format: 'int64' });

/** Not an enum, because case is ignored, and only some routes refuse other values. */
const oneOf = (examples: readonly string[], description: string) =>
  Type.String({ description, examples });

const choicesOf = (schema: object): readonly string[] | undefined =>
  'examples' in schema && !('format' in schema) ? (schema.examples as string[]) : undefined;

const levels = ['none', 'weak', 'linearizable', 'strong', 'auto'] as const;

/** Every parameter. A test compares the manual with this list. */
export const parameterSchemas = {
  q: Type.String({ description: 'The statement of a GET.', minLength: 1 }),
  pretty: flag('Indent the JSON response.'),
  timings: flag('Report the elapsed seconds, per result and in total.'),
  associative: flag('Rows as objects.'),
  blob_array: flag('BLOBs as arrays of integers.'),
  raw_values: flag('Strings in parameters are always text, and results are as stored.'),
  qualify_columns: flag('Columns as table.column where the origin is known.'),
  transaction: flag('Run all statements in one transaction.'),
  concurrent: flag('The transaction runs beside others, and fails if what it has seen changes.'),
  level: oneOf(levels, 'Read consistency level. Defaults to weak.'),
  freshness: duration('With level none: refuse data older than this.'),
  freshness_strict: flag('With freshness: refuse while an entry is not applied yet.'),
  linearizable_timeout: duration('How long to wait for the leader and the database.'),
  timeout: duration('Time limit for forwarding and waiting.'),
  db_timeout: duration('Deadline of reads; lowers the CPU time limit of a write.'),
  redirect: flag('Redirect to the leader instead of forwarding.'),
  raft_index: flag('Return the index of the log entry, when there is one.'),
  queue: flag('Queue the write and respond immediately.'),
  wait: flag('Respond only after the operation has completed.'),
  replace: flag('A dump replaces the database instead of adding to it.'),
  plan: oneOf(loadPlans, 'Add SQL text only as one write, as one step, or on a copy, or check it.'),
  allow: Type.String({
    description: `Load in spite of these, separated by commas: ${objectionKinds.join(', ')}.`,
  }),
  leader: flag('Require this node to be the leader.'),
  noleader: flag('Do not require a leader.'),
  sync: flag('Wait until this node has caught up.'),
  linger: flag('When this node stops, keep its port open until it has drained.'),
  nonvoters: flag('Include read replicas.'),
  lag: flag('Report how far each member is behind the most advanced one.'),
  cluster: flag('Ask all members, not only this node.'),
  ver: oneOf(['2'], 'Return a list instead of a map.'),
  key: Type.String({ description: 'Return only the value at this dotted path.' }),
  fmt: oneOf(['binary', 'sql', 'delete'], 'A database file or SQL text.'),
  compress: flag('Compress the response with gzip.'),
  vacuum: Type.String({ description: 'With false, keep free space and the deleted data in it.' }),
  tables: Type.String({ description: 'Comma-separated tables to include.' }),
  from: integer('The log index at which the stream starts.'),
  history: Type.String({ description: 'The history of the last message that was processed.' }),
  trailing_logs: integer('The number of log entries to keep.'),
};

type ParameterName = keyof typeof parameterSchemas;

/** Parameters that control the format of results. */
export const resultParameters = [
  'pretty',
  'timings',
  'associative',
  'blob_array',
  'raw_values',
  'raft_index',
] as const satisfies readonly ParameterName[];

/** Parameters that control read consistency. */
export const readParameters = [
  'qualify_columns',
  'level',
  'freshness',
  'freshness_strict',
  'linearizable_timeout',
  'db_timeout',
] as const satisfies readonly ParameterName[];

const schemaOf = (names: readonly ParameterName[]): Record<string, Type.TSchema> =>
  Object.fromEntries(names.map((name) => [name, parameterSchemas[name]]));

/** rqlite refuses invalid values of these on every route, also where they have no effect. */
const onEveryRoute = {
  type: 'object',
  properties: {
    ...schemaOf([
      'timeout',
      'freshness',
      'db_timeout',
      'linearizable_timeout',
      'trailing_logs',
      'q',
    ]),
    retries: integer('Accepted and ignored.'),
  },
  dependencies: { freshness_strict: ['freshness'] },
};

/** The `querystring` schema of a route on which these parameters have an effect. */
export const querySchema = (...names: readonly ParameterName[]): Type.TSchema => ({
  type: 'object',
  properties: schemaOf(names),
  allOf: [onEveryRoute],
});

/** The string formats that the schemas use. */
export const queryFormats = {
  'go-duration': (text: string): boolean => parseGoDurationMs(text) !== undefined,
  int64: (text: string): boolean =>
    /^[+-]?\d{1,64}$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text),
};

/** Explains a mismatch with `querySchema` in rqlite's words. */
export const explainQueryMismatch = ({ keyword, instancePath, params }: ErrorObject): string => {
  if (keyword === 'dependencies') return 'freshness_strict requires freshness';
  if (keyword === 'minLength') return 'query parameter not set';
  const kind = params['format'] === 'int64' ? 'integer' : 'duration';
  return `${instancePath.slice(1)} is not a valid ${kind}`;
};

const timeoutMsDefault = 30_000;
const linearizableTimeoutMsDefault = 10_000;
/** Longer waits are clamped, since an idle connection is closed soon after this. */
const timeoutMsMax = 110_000;
/**
 * The maximum of `db.statementDeadlineMs`. Clamped because the value is forwarded to the leader.
 */
const dbTimeoutMsMax = 3_600_000;
/**
 * The leader enforces the time limits, and the connection to a silent leader is closed within
 * seconds. Giving up earlier would fail a read that is within its limit, or make the outcome of a
 * long migration unknown.
 */
const forwardedMsMax = 2 * dbTimeoutMsMax;

export type Query = Readonly<Partial<Record<ParameterName, string>>>;

/** rqlite has these, so its clients may send them. */
const namesWithoutEffect = [
  'retries',
  'noparse',
  'norwrandom',
  'norwtime',
  'bypass',
  'errors',
  'vtypes',
  'chunk_kb',
];

/** The values of each name, if it has a list of them. Clients send some names to every route. */
const knownNames: ReadonlyMap<string, readonly string[] | undefined> = new Map([
  ...Object.entries(parameterSchemas).map(([name, schema]) => [name, choicesOf(schema)] as const),
  ...namesWithoutEffect.map((name) => [name, undefined] as const),
]);

/**
 * Leaves out the flags that are false.
 *
 * @param runsSql a misspelling could change what the SQL does, so it is refused
 * @throws CodedError `bad_request`
 */
export const checkedQuery = (query: Query, runsSql: boolean): Query => {
  const checked: Record<string, string> = {};
  for (const [name, text] of Object.entries(query)) {
    if (!knownNames.has(name)) {
      if (runsSql) throw unknownName(name);
      continue;
    }
    const choices = knownNames.get(name);
    const choice = choices && choose(choices, text);
    if (runsSql && choices !== undefined && choice === undefined && text !== '')
      throw unknownValue(name, choices);
    if (choice !== 'false' && choice !== '0') checked[name] = text;
  }
  return checked;
};

const shownNameCharactersMax = 40;

const unknownName = (name: string): CodedError => {
  const shown = name.slice(0, shownNameCharactersMax).toWellFormed();
  // rqlite-js offers `atomic` for a transaction, and rqlite ignores it.
  const meant =
    name === 'atomic' ? 'transaction' : closest(shown.toLowerCase(), [...knownNames.keys()]);
  return invalidQuery(
    `unknown query parameter ${JSON.stringify(shown)}; did you mean ${meant}? compat.rqlite ignores unknown ones`,
  );
};

const unknownValue = (name: string, choices: readonly string[]): CodedError =>
  invalidQuery(
    `the query parameter ${name} must be one of ${choices.filter(Boolean).join(', ')}; compat.rqlite accepts any value`,
  );

/** Converts a valid query, and fills in the defaults. */
export const parametersFrom = (query: Query) => ({
  /** The statement of a GET; undefined when absent, never empty. */
  q: query.q,
  pretty: query.pretty !== undefined,
  timings: query.timings !== undefined,
  associative: query.associative !== undefined,
  blobArray: query.blob_array !== undefined,
  rawValues: query.raw_values !== undefined,
  qualifyColumns: query.qualify_columns !== undefined,
  transaction: query.transaction !== undefined,
  concurrent: query.concurrent !== undefined,
  redirect: query.redirect !== undefined,
  raftIndex: query.raft_index !== undefined,
  level: choose(levels, query.level) ?? 'weak',
  /** 0 for no limit. */
  freshnessMs: durationMs(query.freshness) ?? 0,
  freshnessStrict: query.freshness_strict !== undefined,
  linearizableTimeoutMs:
    durationMs(query.linearizable_timeout, timeoutMsMax) ?? linearizableTimeoutMsDefault,
  /** The timeout of waits and of calls to other nodes. */
  timeoutMs: durationMs(query.timeout, timeoutMsMax) ?? timeoutMsDefault,
  /** How long a follower waits for the leader's response. */
  forwardedMs: durationMs(query.timeout, forwardedMsMax) ?? forwardedMsMax,
  /** The time limit of the statements; undefined for the server's default. */
  dbTimeoutMs: durationMs(query.db_timeout, dbTimeoutMsMax) || undefined,
  queue: query.queue !== undefined,
  wait: query.wait !== undefined,
  // This one destroys data: `replace=false` must not set it, even with `compat.rqlite`.
  replace: choose(['', 'true', '1'], query.replace) !== undefined,
  plan: choose(loadPlans, query.plan),
  allow: query.allow || undefined,
  noLeader: query.noleader !== undefined,
  sync: query.sync !== undefined,
  lag: query.lag !== undefined,
  cluster: query.cluster !== undefined,
  nonVoters: query.nonvoters !== undefined,
  /** `/nodes?ver=2`: the list form. */
  listForm: query.ver === '2',
  key: query.key || undefined,
  /** The format of a backup. */
  format: choose(['sql', 'delete'], query.fmt) ?? ('file' as const),
  compress: query.compress !== undefined,
  /** Undefined if absent. Only an explicit `false` lets deleted data leave the node. */
  vacuum: query.vacuum === undefined ? undefined : !/^(?:false|0)$/i.test(query.vacuum),
  /** The tables to include; empty for all. */
  tables:
    query.tables
      ?.split(',')
      .map((name) => name.trim())
      .filter((name) => name !== '') ?? [],
  /** The first log index of a change stream; undefined for the next. */
  from: countFrom(query.from),
  /** The history to which that index belongs. */
  history: query.history || undefined,
  /** Log entries to keep after a snapshot; 0 for the default. */
  trailingLogs: countFrom(query.trailing_logs) ?? 0,
});

export type QueryParameters = Readonly<ReturnType<typeof parametersFrom>>;

const choose = <const Choice>(
  choices: readonly Choice[],
  text: string | undefined,
): Choice | undefined =>
  text === undefined ? undefined : choices.find((choice) => choice === text.toLowerCase());

const clamp = (value: number, max: number): number => Math.min(Math.max(0, value), max);

const durationMs = (text: string | undefined, maxMs = Infinity): number | undefined =>
  text === undefined ? undefined : clamp(parseGoDurationMs(text) ?? 0, maxMs);

const countFrom = (text: string | undefined): number | undefined =>
  text === undefined ? undefined : clamp(Number(text), Number.MAX_SAFE_INTEGER);

/** Splits a query string, without its `?`, as Go does. @throws CodedError `bad_request` */
export const parseQuery = (text: string): Query => {
  const pairs = text.split('&').filter((pair) => pair !== '');
  if (pairs.length > queryKeysMax) throw invalidQuery(`more than ${queryKeysMax} query parameters`);
  const entries = pairs.map((pair) => {
    if (pair.includes(';')) throw invalidQuery('invalid semicolon separator in query');
    const equals = pair.includes('=') ? pair.indexOf('=') : pair.length;
    return [decode(pair.slice(0, equals)), decode(pair.slice(equals + 1))] as const;
  });
  // Reversed, so that the first of repeated keys wins.
  return Object.fromEntries(entries.reverse());
};

const invalidQuery = (message: string): CodedError => new CodedError('bad_request', message);

const decode = (text: string): string => {
  try {
    return decodeURIComponent(text.replaceAll('+', ' '));
  } catch {
    const invalidEscape = /%(?![0-9a-fA-F]{2}).{0,2}/.exec(text)?.[0];
    throw invalidQuery(
      invalidEscape === undefined
        ? 'the query holds bytes that are not UTF-8'
        : `invalid URL escape ${JSON.stringify(invalidEscape)}`,
    );
  }
};
