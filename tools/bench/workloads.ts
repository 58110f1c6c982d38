// The benchmark's data and workloads. Requests are templates, which request.lua fills in.

export const rows = 100_000;

/** The statements that create the tables, with this many items. */
export const tablesOf = (items: number): readonly string[] => [
  'CREATE TABLE item (id INTEGER PRIMARY KEY, kind INTEGER, name TEXT, amount INTEGER)',
  'CREATE TABLE kind (id INTEGER PRIMARY KEY, weight INTEGER)',
  'CREATE TABLE event (id INTEGER PRIMARY KEY, item INTEGER, note TEXT)',
  `INSERT INTO item WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${items})
     SELECT i, i % 100, 'item ' || i, 0 FROM n`,
  'INSERT INTO kind SELECT id - 1, id FROM item WHERE id <= 100',
];

/** A path and a body, in which each `@` becomes a random key. */
type Request = readonly [path: string, body: string];

export interface Workload {
  readonly name: string;
  readonly clients: number;
  /** Sent in rotation. */
  readonly requests: readonly Request[];
  /** Bearer tokens, used in rotation. Without them, the administrator sends all requests. */
  readonly tokens?: readonly string[];
  readonly newConnections?: boolean;
  readonly throughFollower?: boolean;
}

const insertSql = "INSERT INTO event (item, note) VALUES (?, 'note')";
const readSql = 'SELECT * FROM item WHERE id = ?';
export const read: Request = ['/db/query', `[["${readSql}", @]]`];
export const insert: Request = ['/db/execute', `[["${insertSql}", @]]`];
const update: Request = ['/db/execute', '[["UPDATE item SET amount = ? WHERE id = ?", @, @]]'];
const join = 'UPDATE item SET amount = weight FROM kind WHERE kind.id = item.kind AND item.id = ?';
const bulk = `[${Array.from({ length: 100 }, () => `["${insertSql}", @]`).join()}]`;

const withKey = (sql: string) => ({ sql, args: [{ type: 'integer', value: '@' }] });
const execute = (stmt: object) => ({ type: 'execute', stmt });
const pipeline = (...requests: readonly object[]): Request => [
  '/v2/pipeline',
  JSON.stringify({ requests: [...requests, { type: 'close' }] }),
];

/** What `batch()` of @libsql/client sends. */
const libsqlBatch = (count: number): Request => {
  const after = (step: number) => ({ type: 'ok', step });
  const stmt = { sql_id: 0, args: withKey(insertSql).args };
  const steps = [
    { stmt: { sql: 'BEGIN IMMEDIATE' } },
    ...Array.from({ length: count }, (_, step) => ({ stmt, condition: after(step) })),
    { stmt: { sql: 'COMMIT' }, condition: after(count) },
    { stmt: { sql: 'ROLLBACK' }, condition: { type: 'not', cond: after(count + 1) } },
  ];
  return pipeline(
    { type: 'store_sql', sql_id: 0, sql: insertSql },
    { type: 'batch', batch: { steps } },
  );
};

const workload = (name: string, clients: number, ...requests: Request[]): Workload => ({
  name,
  clients,
  requests,
});

const literalRead = workload('read, value in the SQL text', 16, [
  '/db/query',
  '["SELECT * FROM item WHERE id = @"]',
]);
export const literalUpdate = workload('update, values in the SQL text', 16, [
  '/db/execute',
  '["UPDATE item SET amount = @ WHERE id = @"]',
]);
const bulkInsert: Request = ['/db/execute?transaction', bulk];

export const warmUpWorkload = workload('warm-up', 64, read, insert, read, update);

/** The workloads of rqlite's API. */
export const workloads: readonly Workload[] = [
  literalRead,
  literalUpdate,
  ...[1, 64].map((clients) => workload('read by key', clients, read)),
  ...[1, 64].map((clients) => workload('insert', clients, insert)),
  ...[1, 64].map((clients) => workload('half reads, half updates', clients, read, update)),
  workload('linearizable read', 64, ['/db/query?level=linearizable', read[1]]),
  // With fewer clients than fill a batch, only some runs would wait for the queue's timer.
  workload('queued insert, with `wait`', 128, ['/db/execute?queue&wait', insert[1]]),
  { ...workload('insert through a follower', 64, insert), throughFollower: true },
  workload('update with a join', 16, ['/db/execute', `[["${join}", @]]`]),
  { ...workload('read, a new connection each time', 16, read), newConnections: true },
  workload('100 inserts in a transaction', 4, bulkInsert),
  workload('read of 1,000 rows', 16, [
    '/db/query',
    '[["SELECT * FROM item WHERE id > ? / 2 LIMIT 1000", @]]',
  ]),
];

const against = (variant: Workload, [path, body]: Request): readonly [Workload, Workload] => [
  variant,
  { ...variant, requests: [[path.replace(/query|execute/, 'request'), body]] },
];

const transaction = [{ sql: 'BEGIN' }, withKey(readSql), withKey(insertSql), { sql: 'COMMIT' }];

const libsqlRead = pipeline(execute(withKey(readSql)));
const libsqlTransaction = pipeline(...transaction.map(execute));

/** The workloads whose allocation a test guards. */
export const guardedWorkloads: readonly Workload[] = [
  workload('read by key', 64, read),
  workload('insert', 64, insert),
  { ...workload('insert through a follower', 64, insert), throughFollower: true },
  workload('libSQL: read by key', 64, libsqlRead),
  workload('libSQL: BEGIN, read, insert, COMMIT', 4, libsqlTransaction),
];

/** Pairs of a workload and the same work sent to /db/request with parameters. */
export const variants = [
  against(literalRead, read),
  against(literalUpdate, update),
  against(workload('libSQL: read by key', 16, libsqlRead), read),
  against(workload('libSQL: insert', 16, pipeline(execute(withKey(insertSql)))), insert),
  against(workload('libSQL: batch of 100 inserts', 4, libsqlBatch(100)), bulkInsert),
  against(workload('libSQL: BEGIN, read, insert, COMMIT', 4, libsqlTransaction), [
    '/db/request?transaction',
    `[["${readSql}", @], ["${insertSql}", @]]`,
  ]),
];

/** Half of these texts differ in their values, and half in an identifier too. */
export const distinctTexts = workload(
  'distinct texts',
  16,
  ['/db/query', '["SELECT * FROM item WHERE id = @ AND amount <> @"]'],
  ...literalUpdate.requests,
  ['/db/query', '["SELECT name AS n@_@ FROM item WHERE id = @"]'],
  ['/db/execute', '["UPDATE item AS t@_@ SET amount = @ WHERE id = @"]'],
);

/** A table with rows of 1 kB. */
export const documents = {
  create: 'CREATE TABLE document (id INTEGER PRIMARY KEY, body TEXT)',
  append: (count: number): string =>
    `INSERT INTO document (body) SELECT hex(zeroblob(495)) || id FROM item LIMIT ${count}`,
  read: workload('read by key', 1, ['/db/query', '[["SELECT * FROM document WHERE id = ?", @]]']),
};
