// The benchmark's data and workloads. Requests are templates, which request.lua fills in.

export const rows = 100_000;

export const setupStatements = [
  'CREATE TABLE item (id INTEGER PRIMARY KEY, kind INTEGER, name TEXT, amount INTEGER)',
  'CREATE TABLE kind (id INTEGER PRIMARY KEY, weight INTEGER)',
  'CREATE TABLE event (id INTEGER PRIMARY KEY, item INTEGER, note TEXT)',
  `INSERT INTO item WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${rows})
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
  readonly newConnections?: boolean;
  /** rqlite does not serve it. */
  readonly libsql?: boolean;
}

const insertSql = "INSERT INTO event (item, note) VALUES (?, 'note')";
const readSql = 'SELECT * FROM item WHERE id = ?';
const read: Request = ['/db/query', `[["${readSql}", @]]`];
const insert: Request = ['/db/execute', `[["${insertSql}", @]]`];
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

const libsql = (name: string, clients: number, request: Request): Workload => ({
  ...workload(`libSQL: ${name}`, clients, request),
  libsql: true,
});

export const workloads: readonly Workload[] = [
  ...[1, 64].map((clients) => workload('read by key', clients, read)),
  libsql('read by key', 64, pipeline(execute(withKey(readSql)))),
  ...[1, 64].map((clients) => workload('insert', clients, insert)),
  libsql('insert', 64, pipeline(execute(withKey(insertSql)))),
  ...[1, 64].map((clients) => workload('half reads, half updates', clients, read, update)),
  workload('read, value in the SQL text', 16, ['/db/query', `["${readSql.replace('?', '@')}"]`]),
  workload('update, values in the SQL text', 16, [
    '/db/execute',
    '["UPDATE item SET amount = @ WHERE id = @"]',
  ]),
  workload('update with a join', 16, ['/db/execute', `[["${join}", @]]`]),
  { ...workload('read, a new connection each time', 16, read), newConnections: true },
  workload('read of 1,000 rows', 16, [
    '/db/query',
    '[["SELECT * FROM item WHERE id > ? / 2 LIMIT 1000", @]]',
  ]),
  workload('100 inserts in a transaction', 4, ['/db/execute?transaction', bulk]),
  libsql('100 inserts in a batch', 4, libsqlBatch(100)),
  libsql(
    'BEGIN, read, insert, COMMIT',
    4,
    pipeline(
      ...[{ sql: 'BEGIN' }, withKey(readSql), withKey(insertSql), { sql: 'COMMIT' }].map(execute),
    ),
  ),
];
