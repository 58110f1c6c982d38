// The type and description of every query parameter, for the OpenAPI document. A test compares the
// manual with this list.

/** The type of a value. A flag is true if present. */
export type ParameterForm =
  | 'flag'
  | 'text'
  | 'statement'
  | 'duration'
  | 'integer'
  | readonly string[];

export interface ParameterDescription {
  readonly form: ParameterForm;
  readonly effect: string;
}

const parameter = <Form extends ParameterForm>(
  form: Form,
  effect: string,
): { readonly form: Form; readonly effect: string } => ({ form, effect });

export const parameterList = {
  q: parameter('statement', 'The statement of a GET.'),
  pretty: parameter('flag', 'Indent the JSON response.'),
  timings: parameter('flag', 'Report the elapsed seconds, per result and in total.'),
  associative: parameter('flag', 'Rows as objects.'),
  blob_array: parameter('flag', 'BLOBs as arrays of integers.'),
  raw_values: parameter('flag', 'Values as stored, not as booleans or RFC 3339 times.'),
  qualify_columns: parameter('flag', 'Columns as table.column where the origin is known.'),
  transaction: parameter('flag', 'Run all statements in one transaction.'),
  level: parameter(
    ['none', 'weak', 'linearizable', 'strong', 'auto'],
    'Read consistency level. Defaults to weak.',
  ),
  freshness: parameter('duration', 'With level none: refuse data older than this.'),
  freshness_strict: parameter('flag', 'With freshness: refuse while an entry is not applied yet.'),
  linearizable_timeout: parameter('duration', 'How long to wait for the leader and the database.'),
  timeout: parameter('duration', 'Time limit for forwarding and waiting.'),
  db_timeout: parameter('duration', 'Deadline of reads; lowers the CPU time limit of a write.'),
  redirect: parameter('flag', 'Redirect to the leader instead of forwarding.'),
  raft_index: parameter('flag', 'Return the index of the log entry, when there is one.'),
  queue: parameter('flag', 'Queue the write and respond immediately.'),
  wait: parameter('flag', 'Respond only after the operation has completed.'),
  replace: parameter('flag', 'A dump replaces the database instead of adding to it.'),
  noleader: parameter('flag', 'Do not require a leader.'),
  sync: parameter('flag', 'Wait until this node has caught up.'),
  nonvoters: parameter('flag', 'Include read replicas.'),
  ver: parameter(['2'], 'Return a list instead of a map.'),
  key: parameter('text', 'Return only the value at this dotted path.'),
  fmt: parameter(['binary', 'sql', 'delete'], 'A database file or SQL text.'),
  compress: parameter('flag', 'Compress the response with gzip.'),
  vacuum: parameter('flag', 'Omit free pages.'),
  tables: parameter('text', 'Comma-separated tables to include.'),
  from: parameter('integer', 'The log index at which the stream starts.'),
  trailing_logs: parameter('integer', 'The number of log entries to keep.'),
} as const satisfies Readonly<Record<string, ParameterDescription>>;

export type ParameterName = keyof typeof parameterList;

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
