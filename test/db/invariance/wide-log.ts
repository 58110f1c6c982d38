// Logs that cover a wide range of mostly valid SQL: STRICT tables, collations, pure functions with
// unusual values, window functions, JSON, conditional upserts, UPDATE FROM, DELETE with LIMIT,
// virtual tables that are read while written, and every form of ALTER TABLE.
import type { Draw } from './draw.ts';
import type { DrawnCommand, DrawnLog } from './hostile-log.ts';

const many = <Item>(draw: Draw, max: number, generate: () => Item): Item[] =>
  Array.from({ length: 1 + draw.below(max) }, generate);

/** Columns that every ordinary table has: a number, a text, a real number, JSON. */
const columns = ['n', 's', 'd', 'j'] as const;
const tables = ['p', 'q', 'w', 'k'] as const;
const texts = ["''", "'a'", "'B'", "'é'", "'ß x'", "'10'", "' 1e2 '", 'char(0)', 'char(55296)'];
const numbers = ['0', '1', '2', '3', '-1', '0.1', '-0.0', '1e999', '-1e999', '1e-320', '2.5'];
const limits = ['9223372036854775807', '-9223372036854775808', '4294967296', "x'00ff'", 'NULL'];
const documents = [`'[1,2,{"a":"é"}]'`, `'{"a":{"b":[3,null]},"c":1.5}'`, "'5'", "json('[]')"];

const literal = (draw: Draw): string =>
  draw.pick(draw.chance(50) ? numbers : draw.pick([texts, texts, limits, documents]));

const paths = ["'$'", "'$.a'", "'$[1]'", "'$.a.b[#-1]'", "'$.c'"];

type ExpressionGenerator = (draw: Draw, inner: () => string) => string;

/** Functions, or the starts of calls, that take one more argument. */
const unaryFunctions =
  `abs ceil char coalesce(1, floor hex json_quote length lower octet_length quote round sign
  soundex sqrt trim typeof unhex unicode upper json_valid json_type sin cos tan exp ln log2 asinh
  degrees radians trunc unistr_quote date julianday unixepoch(1.5,`.split(/\s+/);
const binaryFunctions =
  `concat( concat_ws(',', glob( ifnull( instr( like( ltrim( max( min( mod( nullif( pow(
  printf('%g|%s', printf('%!.17g|%Q', printf('%,d|%x', rtrim( trim( atan2( log( strftime('%s %f',
  timediff( substr('abcdef', replace('aXbXc', iif(1,`.split(/\s+(?![%|])/);

const functions: readonly ExpressionGenerator[] = [
  (draw, inner) => {
    const name = draw.pick(unaryFunctions);
    return name.endsWith('(1,') || name.endsWith(',')
      ? `${name} ${inner()})`
      : `${name}(${inner()})`;
  },
  (draw, inner) => `${draw.pick(binaryFunctions)}${inner()}, ${inner()})`,
  (draw, inner) => `json_extract(j, ${draw.pick(paths)}) || ${inner()}`,
  (draw, inner) => `json_set(j, ${draw.pick(paths)}, ${inner()})`,
  (draw, inner) => `json(jsonb_insert(j, ${draw.pick(paths)}, ${inner()}))`,
  (draw) => `json_remove(j, ${draw.pick(paths)})`,
  (draw) => `json_patch(j, ${draw.pick(documents)})`,
  (draw) => `j ${draw.pick(['->', '->>'])} ${draw.pick(paths)}`,
  (draw, inner) =>
    `CAST(${inner()} AS ${draw.pick(['INTEGER', 'TEXT', 'REAL', 'BLOB', 'NUMERIC'])})`,
  (draw, inner) => `${inner()} ${draw.pick(['+', '-', '*', '/', '%', '||', '<<', '&'])} ${inner()}`,
  (draw, inner) => `${inner()} ${draw.pick(['<', '=', 'IS', 'IS NOT', 'LIKE'])} ${inner()}`,
  (draw, inner) => `${inner()} COLLATE ${draw.pick(['NOCASE', 'RTRIM', 'BINARY'])} < ${inner()}`,
  (_draw, inner) => `CASE WHEN ${inner()} THEN ${inner()} ELSE ${inner()} END`,
  (draw) => draw.pick(['random()', 'hex(randomblob(3))', 'CURRENT_TIMESTAMP', "strftime('%J')"]),
];

const expression = (draw: Draw, depth = 2): string => {
  if (depth === 0 || draw.chance(25)) return draw.chance(50) ? draw.pick(columns) : literal(draw);
  return draw.pick(functions)(draw, () => expression(draw, depth - 1));
};

const aggregates = ['sum', 'total', 'avg', 'count', 'min', 'max', 'group_concat', 'median'];
const otherAggregates = [
  'json_group_array',
  'percentile(0.5 + ',
  'json_group_object(s,',
  'string_agg(s,',
];

const aggregate = (draw: Draw): string => {
  if (draw.chance(70)) return `${draw.pick(aggregates)}(${draw.pick(columns)})`;
  const name = draw.pick(otherAggregates);
  if (name.startsWith('percentile')) return `percentile(d, ${draw.pick(['0', '33.3', '100'])})`;
  return name.endsWith(',') ? `${name} n)` : `${name}(d)`;
};

const windowCall = (draw: Draw): string => {
  const call = draw.chance(50)
    ? aggregate(draw)
    : draw.pick([
        'row_number()',
        'rank()',
        'ntile(3)',
        'lag(s, 2)',
        'nth_value(d, 2)',
        'cume_dist()',
      ]);
  const frame = draw.pick(['', ' ROWS 2 PRECEDING', ' GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING']);
  return `${call} OVER (PARTITION BY n % 2 ORDER BY s, id${frame})`;
};

const source = (draw: Draw): string =>
  draw.pick([
    () =>
      `SELECT ${many(draw, 1, () => expression(draw)).join()}, s, d, j FROM ${draw.pick(tables)}`,
    () =>
      `SELECT ${aggregate(draw)}, s, ${aggregate(draw)}, '[]' FROM ${draw.pick(tables)} GROUP BY s`,
    () =>
      `SELECT ${windowCall(draw)}, s, ${windowCall(draw)}, j FROM ${draw.pick(['p', 'q', 'k'])}`,
    () =>
      `SELECT value, key, 1, '[]' FROM ${draw.pick(['json_each', 'json_tree'])}(${draw.pick(documents)})`,
    () =>
      `SELECT x.n, y.s, x.d, y.j FROM p x ${draw.pick(['JOIN', 'LEFT JOIN', 'FULL JOIN'])} q y ON x.s = y.s`,
    () =>
      `SELECT n, s, d, j FROM p ${draw.pick(['EXCEPT', 'INTERSECT', 'UNION'])} SELECT n, s, d, j FROM q`,
    () => 'WITH c AS MATERIALIZED (SELECT n, s, d, j FROM q) SELECT * FROM c',
    () => "SELECT rowid, a, rank, '[]' FROM ft WHERE ft MATCH 'w1 OR w2'",
    () => "SELECT id, x0, x1, '[]' FROM rt WHERE x0 < 5",
    () =>
      "SELECT id, highlight(ft, 0, '<', '>'), bm25(ft), '[]' FROM ft, p WHERE ft MATCH 'w*' AND p.id < 3",
  ])();

const where = (draw: Draw): string =>
  draw.pick([
    () => '',
    () => ` WHERE ${expression(draw, 1)}`,
    () => ` WHERE n IN (SELECT ${expression(draw, 1)} FROM ${draw.pick(tables)})`,
    () => ` WHERE (n, s) > (SELECT n, s FROM ${draw.pick(tables)} ORDER BY 1, 2 LIMIT 1)`,
  ])();

const or = (draw: Draw): string => draw.pick(['', '', ' OR REPLACE', ' OR IGNORE', ' OR FAIL']);
const returning = (draw: Draw): string =>
  draw.chance(25) ? ` RETURNING ${expression(draw, 1)}, (SELECT count(*) FROM q)` : '';
const limitClause = (draw: Draw): string =>
  draw.chance(30) ? ` ORDER BY ${expression(draw, 1)} LIMIT ${draw.below(3)}` : '';
const assignments = (draw: Draw): string =>
  many(draw, 2, () => `${draw.pick(columns)} = ${expression(draw)}`).join();

const upsert = (draw: Draw): string =>
  draw.pick([
    '',
    '',
    ' ON CONFLICT DO NOTHING',
    ` ON CONFLICT(n, s) DO UPDATE SET d = excluded.d + 1 WHERE ${draw.pick(['1', 'n > 1'])}`,
    ' ON CONFLICT(n, s) DO UPDATE SET (d, j) = (excluded.n, excluded.j)',
  ]);

const write = (draw: Draw): string =>
  draw.pick([
    () =>
      `INSERT${or(draw)} INTO ${draw.pick(tables)}(n, s, d, j) VALUES ${many(draw, 3, () => `(${draw.below(5)}, ${draw.pick(texts)}, ${draw.pick(numbers)}, ${draw.pick(documents)})`).join()}${upsert(draw)}${returning(draw)}`,
    () =>
      `INSERT${or(draw)} INTO ${draw.pick(tables)}(n, s, d, j) VALUES (${columns.map(() => literal(draw)).join()})`,
    () => `INSERT${or(draw)} INTO ${draw.pick(tables)}(n, s, d, j) ${source(draw)} LIMIT 12`,
    () =>
      `INSERT INTO plain SELECT ${expression(draw, 3)}, ${expression(draw, 3)} FROM ${draw.pick(tables)} LIMIT 9`,
    () => `INSERT INTO plain(a) SELECT count(*) FROM (${source(draw)})`,
    () =>
      `UPDATE${or(draw)} ${draw.pick(tables)} SET ${assignments(draw)}${where(draw)}${returning(draw)}`,
    () =>
      `UPDATE p SET d = x.n, s = x.s FROM (SELECT n, max(s) AS s FROM q GROUP BY n) AS x WHERE x.n = p.n`,
    () => `UPDATE ${draw.pick(tables)} SET n = n + 1${limitClause(draw)}`,
    () => `DELETE FROM ${draw.pick(tables)}${where(draw)}${limitClause(draw)}`,
  ])();

const number = (draw: Draw): number => draw.below(9);

/** The table that is written is read, too: in a trigger's statement, a subquery, a condition. */
const writeVirtual = (draw: Draw): string =>
  draw.pick([
    `INSERT INTO rt VALUES(NULL, ${number(draw)}, 9, ${literal(draw)})`,
    `INSERT INTO rt SELECT rt.id + 10, x0, x1, n FROM rt, p LIMIT 4`,
    `INSERT OR REPLACE INTO rt VALUES((SELECT id FROM rt LIMIT 1), 1, (SELECT max(x1) FROM rt), 'x')`,
    `UPDATE rt SET x1 = x1 + 1 WHERE id = ${number(draw)} AND EXISTS (SELECT 1 FROM rt r WHERE r.x0 > 0)`,
    `DELETE FROM rt WHERE id = ${number(draw)} AND x0 <= (SELECT avg(r.x0) FROM rt r WHERE r.id >= rt.id)`,
    `INSERT INTO gp(_shape, a) VALUES('[[0,0],[${number(draw)},0],[0,3],[0,0]]', ${literal(draw)})`,
    `UPDATE gp SET a = (SELECT count(*) FROM gp g WHERE geopoly_overlap(g._shape, gp._shape))`,
    `DELETE FROM gp WHERE rowid = 2 AND EXISTS (SELECT 1 FROM gp g WHERE g.rowid < gp.rowid)`,
    `INSERT INTO ft(a, b) VALUES('w${number(draw)} w${number(draw)}', ${draw.pick(texts)})`,
    `INSERT INTO ft(a, b) SELECT a || ' w2', b FROM ft WHERE ft MATCH 'w1' LIMIT 3`,
    `UPDATE ft SET a = (SELECT group_concat(f.a) FROM ft f WHERE f.rowid <= 2) WHERE rowid = ${number(draw)}`,
    `DELETE FROM ft WHERE rowid IN (SELECT rowid FROM ft WHERE ft MATCH 'w${number(draw)}')`,
    `INSERT INTO ft(ft, rank) VALUES('${draw.pick(['crisismerge', 'usermerge', 'automerge', 'pgsz', 'hashsize', 'secure-delete', 'deletemerge', 'merge'])}', ${draw.pick(['0', '1', '2', '64', '1999', '-5', "'x'"])})`,
    `INSERT INTO ft(ft, rank) VALUES('rank', '${draw.pick(['bm25(2.0, 1.0)', 'bm25()', 'nothing()'])}')`,
    `INSERT INTO ft(ft) VALUES('${draw.pick(['optimize', 'rebuild', 'integrity-check', 'delete-all', 'flush'])}')`,
  ]);

const alter = (draw: Draw): string => {
  const table = draw.pick([...tables, 'plain', 'ft', 'rt', 'extra']);
  return draw.pick([
    `ALTER TABLE ${table} ADD COLUMN e${draw.below(3)} ${draw.pick(['', 'TEXT', 'ANY', 'INT'])} ${draw.pick(['', 'DEFAULT 3', "DEFAULT 'x' NOT NULL", 'AS (n + 1)', 'CHECK (e1 > 0)', 'REFERENCES p(id)', 'COLLATE NOCASE'])}`,
    `ALTER TABLE ${table} DROP COLUMN ${draw.pick(['e0', 'e1', 'e2', 'd', 'j'])}`,
    `ALTER TABLE ${table} RENAME COLUMN e${draw.below(3)} TO ${draw.pick(['e0', '"e 1"', '"e""2"'])}`,
    `ALTER TABLE ${table} RENAME TO ${draw.pick(['extra', '"x y"', table])}`,
    `ALTER TABLE ${table} ALTER COLUMN ${draw.pick(['e0', 'd', 's'])} ${draw.pick(['SET', 'DROP'])} NOT NULL`,
    `ALTER TABLE ${table} ADD ${draw.pick(['CONSTRAINT c1 ', ''])}CHECK (${draw.pick(['n < 100', 'd IS NULL OR d > -5', 's > 1'])})`,
    `ALTER TABLE ${table} DROP CONSTRAINT c1`,
  ]);
};

const object = (draw: Draw): string => {
  const name = `o${draw.below(5)}`;
  const table = draw.pick(tables);
  return draw.pick([
    `CREATE ${draw.pick(['', 'UNIQUE '])}INDEX ${name} ON ${table}(${many(draw, 2, () => draw.pick(['n', 's COLLATE RTRIM', 'd DESC', 'lower(s)', "j ->> '$.a'", 'n + d', "datetime(n, 'unixepoch')", 'sin(d)', 'length(s)'])).join()})${draw.pick(['', '', ' WHERE n > 1', " WHERE s LIKE 'a%'", " WHERE date(n, 'unixepoch') > '1970'"])}`,
    `CREATE VIEW ${name} AS SELECT ${expression(draw)} AS a, ${windowCall(draw)} AS b FROM ${draw.pick(['p', 'q', 'k'])}`,
    `CREATE TABLE ${name} AS ${source(draw).replace('SELECT ', 'SELECT 1 AS x1, ')}`,
    `CREATE TRIGGER ${name} ${draw.pick(['BEFORE', 'AFTER'])} ${draw.pick(['INSERT', 'UPDATE OF n, s'])} ON ${table} WHEN new.n < 3 BEGIN ${draw.pick([`INSERT INTO plain VALUES(new.n, ${expression(draw, 1).replace(/\b([nsdj])\b(?!['(])/g, 'new.$1')})`, 'INSERT INTO ft(a, b) VALUES(new.s, new.n)', "INSERT INTO rt VALUES(new.n, 1, 2, 'g')", 'DELETE FROM rt WHERE id = new.n', 'UPDATE k SET d = new.n WHERE n = new.n'])}; END`,
    `DROP ${draw.pick(['VIEW', 'INDEX', 'TRIGGER', 'TABLE'])} IF EXISTS ${name}`,
    alter(draw),
    alter(draw),
    'REINDEX',
  ]);
};

const strict = (draw: Draw): string => (draw.chance(40) ? ' STRICT' : '');
const commonColumns = (draw: Draw): string =>
  `n INT, s TEXT${draw.pick(['', ' COLLATE NOCASE', ' COLLATE RTRIM'])}, d REAL, j TEXT${draw.pick(['', ' CHECK (json_valid(j))'])}`;

const schemaOf = (draw: Draw): readonly string[] => [
  `CREATE TABLE p(id INTEGER PRIMARY KEY, ${commonColumns(draw)}, UNIQUE (n, s))${strict(draw)}`,
  `CREATE TABLE q(id INTEGER PRIMARY KEY AUTOINCREMENT, ${commonColumns(draw)}, g AS (upper(s)) ${draw.pick(['STORED', 'VIRTUAL'])}, UNIQUE (n, s))`,
  `CREATE TABLE w(${commonColumns(draw)}, PRIMARY KEY (n, s DESC))${draw.pick([' WITHOUT ROWID', ' STRICT, WITHOUT ROWID', ''])}`,
  `CREATE TABLE k(id INTEGER PRIMARY KEY, ${commonColumns(draw)}, FOREIGN KEY (n, s) REFERENCES p(n, s) ON UPDATE CASCADE ON DELETE ${draw.pick(['SET NULL', 'CASCADE', 'RESTRICT'])})${strict(draw)}`,
  'CREATE TABLE plain(a, b)',
  `CREATE VIRTUAL TABLE rt USING ${draw.pick(['rtree', 'rtree_i32'])}(id, x0, x1, +s)`,
  'CREATE VIRTUAL TABLE gp USING geopoly(a)',
  `CREATE VIRTUAL TABLE ft USING fts5(a, b${draw.pick(['', ", tokenize='trigram'", ', columnsize=0', ", content='', contentless_delete=1", ', detail=none'])})`,
];

const statement = (draw: Draw): string => {
  const roll = draw.below(100);
  if (roll < 60) return write(draw);
  if (roll < 80) return writeVirtual(draw);
  return roll < 92 ? object(draw) : source(draw);
};

const command = (draw: Draw): DrawnCommand =>
  draw.chance(4)
    ? { texts: ['ANALYZE'], transaction: false }
    : { texts: many(draw, 4, () => statement(draw)), transaction: draw.chance(30) };

/** Generates the log for a seed. */
export const drawWideLog = (draw: Draw): DrawnLog => {
  const first = schemaOf(draw).map((text) => ({ texts: [text], transaction: false }));
  const rest = Array.from({ length: 25 + draw.below(20) }, () => command(draw));
  return { foreignKeys: draw.chance(60), commands: [...first, ...rest] };
};
