// Hostile requests that the authorizer allows. Each must finish, or be stopped by the leader's time
// or memory limit, without reaching the log unfinished. See also poison-writes.test.ts in e2e.

export interface ExpensiveWrite {
  readonly name: string;
  /** Cheap statements to run first. No two cases use the same object names. */
  readonly setup: readonly string[];
  /** One request. */
  readonly statements: readonly string[];
}

const repeat = (count: number, text: string): readonly string[] =>
  Array.from({ length: count }, () => text);

const seriesSql = (count: number): string =>
  `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ${count}) SELECT x FROM c`;

const createFilledTableSql = (table: string, rows: number): string =>
  `CREATE TABLE ${table} AS ${seriesSql(rows)}`;

const slowExpression = 'length(hex(zeroblob(50000000 + x)))';

export const expensiveWrites: readonly ExpensiveWrite[] = [
  {
    name: 'endless recursion',
    setup: [],
    statements: [`CREATE TABLE endless AS ${seriesSql(-1)} WHERE x < 0`],
  },
  {
    name: 'many slow LIKE updates of one row',
    setup: ["CREATE TABLE doc AS SELECT printf('%.1000000c', 'a') AS body, 0 AS hit"],
    statements: repeat(
      1000,
      `UPDATE doc SET hit = body LIKE '%${'a'.repeat(200)}b%' WHERE rowid = 1`,
    ),
  },
  {
    name: 'many scans of a table that was empty when the text was first seen',
    setup: [
      'CREATE TABLE ev(k, seen)',
      'UPDATE ev SET seen = 1 WHERE k = 7',
      `INSERT INTO ev(k) ${seriesSql(150_000)}`,
    ],
    statements: repeat(1000, 'UPDATE ev SET seen = 1 WHERE k = 7'),
  },
  {
    name: 'a value that doubles',
    setup: [createFilledTableSql('longer', 1)],
    statements: repeat(40, 'UPDATE longer SET x = x || x'),
  },
  {
    name: 'a table that doubles',
    setup: [createFilledTableSql('taller', 1)],
    statements: repeat(40, 'INSERT INTO taller SELECT * FROM taller'),
  },
  {
    name: 'a window frame that is computed again for each row',
    setup: [createFilledTableSql('framed', 50_000)],
    statements: [
      `INSERT INTO framed SELECT sum(x) OVER (ORDER BY x
        ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE TIES) FROM framed`,
    ],
  },
  {
    name: 'an upsert whose trigger extends the table that it reads',
    setup: [
      createFilledTableSql('source', 10),
      'CREATE TABLE total(id INTEGER PRIMARY KEY, n)',
      'CREATE TRIGGER feeds AFTER UPDATE ON total BEGIN INSERT INTO source VALUES(1); END',
    ],
    statements: [
      'INSERT INTO total SELECT 1, x FROM source WHERE true ON CONFLICT DO UPDATE SET n = n + 1',
    ],
  },
  {
    name: 'a slow CHECK',
    setup: [`CREATE TABLE checked(x CHECK (${slowExpression}))`],
    statements: [`INSERT INTO checked ${seriesSql(10_000)}`],
  },
  {
    name: 'a slow index expression',
    setup: [createFilledTableSql('keyed', 10_000)],
    statements: [`CREATE INDEX slow ON keyed(${slowExpression})`],
  },
  {
    name: 'a replaced function for each row of a cross join',
    setup: [createFilledTableSql('dated', 10_000)],
    statements: [
      "DELETE FROM dated WHERE x = (SELECT max(date(a.x + b.x, '+1 day')) FROM dated a, dated b)",
    ],
  },
  {
    name: 'a full-text index rebuilt from an endless view',
    setup: [
      `CREATE VIEW no_end AS ${seriesSql(-1)} WHERE x < 0`,
      'CREATE VIRTUAL TABLE no_end_index USING fts5(x, content = no_end, content_rowid = x)',
    ],
    statements: ["INSERT INTO no_end_index(no_end_index) VALUES('rebuild')"],
  },
  {
    name: 'a TEMP table that fills the memory',
    setup: [],
    statements: [
      `CREATE TEMP TABLE hoard AS SELECT zeroblob(1000000) AS b FROM (${seriesSql(-1)})`,
      'INSERT INTO sink SELECT count(*) FROM hoard',
    ],
  },
];
