// Generates DDL and writes from a small set of conflicting names.
import { quoteName } from '#db/sql/names.ts';
import type { Draw } from '../invariance/draw.ts';

const words = (text: string): readonly string[] => text.split(' ');

const oddTables = [
  ...words('f_content F_docsize f_data f_config f_stat f_rowid f_node t_content t_idx T a rank'),
  ...words('É é é_data ſelect \u212a k temp main new date json_each true rowid 1 0 a"b a\'b a.b'),
  '',
  ' ',
  'a default',
  'without rowid',
  'a;\n--',
  'sqlite',
  'fts5',
  'replace',
  'optimize',
];
const oddColumns = [...words('rowid oid _rowid_ rank f t true É é a:1 id content a"b key c0'), ''];

const values = [
  ...words("1 2 3 -1 0 1.5 1e300 NULL NULL 'x' '1' '' '{}' x'00ff' x'' random()%9 char(0,65)"),
  ...words("9223372036854775807 -9223372036854775808 '[[0,0],[1,0],[1,1],[0,0]]'"),
  "'some words'",
];
const types = ['', '', '', ...words('INTEGER TEXT REAL BLOB ANY NUMERIC ınt "a,b"')];

/** A grammar. `$T` is a table, `$C` a column, and other letters refer to the rules below. */
const grammar: Readonly<Record<string, readonly string[]>> = {
  V: values,
  Y: types,
  // Expressions.
  E: ['$C', '$V', 'json($C)', 'abs($C)', '$C || $C', '$C > 1', 'sin($C)', 'true', '$C IS NOT NULL'],
  // Column constraints.
  K: [
    '',
    '',
    '',
    '',
    '',
    'PRIMARY KEY',
    'PRIMARY KEY DESC',
    'UNIQUE',
    'NOT NULL DEFAULT $V',
    'DEFAULT hello',
    'DEFAULT "x"',
    'DEFAULT ($V)',
    'DEFAULT true',
    'DEFAULT 1.0',
    'CHECK($E)',
    'AS ($E)',
    'AS ($E) STORED',
    'COLLATE NOCASE',
    'UNIQUE ON CONFLICT ROLLBACK',
    'REFERENCES $T ON DELETE CASCADE',
    'REFERENCES $T DEFERRABLE INITIALLY DEFERRED',
  ],
  // Options of full-text indexes.
  O: [
    '',
    '',
    ', content=$T',
    ', c=$T',
    ", c=''",
    ', col=0',
    ', detail=none',
    ', $C',
    '$O$O',
    ', content=$T, content_rowid=$C',
    ", content='', contentless_delete=1",
    ', locale=1',
    " UNINDEXED, content='', contentless_unindexed=1",
    ', tokenize=trigram',
    ', prefix=1',
  ],
  // Queries.
  Q: [
    'SELECT * FROM $T',
    'SELECT $E AS a, $E AS b FROM $T',
    'SELECT * FROM $T AS x, $T AS y',
    'SELECT a, a, a, a, a, a, a FROM $T',
    'SELECT 1 AS rowid, random() AS a, $V AS b',
    "SELECT cid, name FROM pragma_table_info('v')",
    'SELECT rowid, * FROM $T',
    'SELECT rowid, name AS a, rootpage AS b FROM sqlite_schema',
  ],
  // Writes.
  W: [
    ...Array.from({ length: 4 }, () => 'INSERT INTO $T($C) VALUES ($V), ($V)'),
    'INSERT INTO $T VALUES ($V, $V)',
    'REPLACE INTO $T(rowid, $C) VALUES ($V, $V)',
    'INSERT INTO $T(a, b) $Q',
    'UPDATE $T SET $C = $E',
    'UPDATE OR REPLACE $T SET rowid = $V',
    'DELETE FROM $T WHERE $E',
    "INSERT INTO f(f) VALUES ('rebuild')",
    "INSERT INTO f(f, rowid, a) VALUES ('delete', $V, $V)",
    'INSERT INTO $T(_shape) VALUES ($V)',
    "INSERT INTO f(f, rank) VALUES ('secure-delete', 1)",
    "INSERT INTO f(f) VALUES ('optimize')",
  ],
  // Statements.
  S: [
    ...Array.from({ length: 20 }, () => '$W'),
    'CREATE TABLE $T (a $Y $K, b $Y $K)',
    'CREATE TABLE $T (a $Y $K, b, $C $Y $K)',
    'CREATE TABLE $T (a INTEGER PRIMARY KEY AUTOINCREMENT, b $K)',
    'CREATE TABLE $T AS $Q',
    'CREATE TABLE $T (a $Y, b $Y $K, PRIMARY KEY ($C)) WITHOUT ROWID',
    'CREATE TABLE $T (a ANY $K, b INT $K) STRICT',
    'CREATE TABLE $T (a, rowid, oid)',
    'CREATE VIRTUAL TABLE $T USING fts5(a, b$O)',
    'CREATE VIRTUAL TABLE f USING fts5(a$O)',
    'CREATE VIRTUAL TABLE $T USING rtree(a, b, c, +$C)',
    'CREATE VIRTUAL TABLE $T USING geopoly($C)',
    'CREATE VIEW $T AS $Q',
    'CREATE INDEX $T ON $T ($E)',
    'CREATE INDEX i ON $T ($C) WHERE $E',
    'CREATE UNIQUE INDEX $T ON $T ($C)',
    'CREATE TRIGGER $T AFTER INSERT ON $T BEGIN $W; END',
    'CREATE TRIGGER $T BEFORE DELETE ON $T BEGIN $W; END',
    'CREATE TRIGGER $T BEFORE UPDATE ON $T BEGIN $W; END',
    'CREATE TRIGGER $T INSTEAD OF INSERT ON $T BEGIN $W; END',
    'ALTER TABLE $T ADD $C $Y $K',
    'ALTER TABLE $T ADD c $Y $K',
    'ALTER TABLE $T DROP $C',
    'ALTER TABLE $T ADD d $Y AS ($E)',
    'ALTER TABLE $T ALTER $C SET NOT NULL',
    'ALTER TABLE $T RENAME TO $T',
    'ALTER TABLE $T RENAME $C TO $C',
    'ANALYZE',
    'REINDEX',
    'DROP TABLE $T',
    'DROP VIEW $T',
    'DROP INDEX $T',
    'DROP TRIGGER $T',
    '$S; $S',
  ],
};

/** Returns a text generator. It uses few names, so that most refer to existing objects. */
export const hostileSchema = (draw: Draw): (() => string) => {
  const tables = [...words('t t f f v'), ...[1, 2, 3].map(() => draw.pick(oddTables))];
  const columns = [...words('a a a b b'), ...[1, 2].map(() => draw.pick(oddColumns))];
  const lists: typeof grammar = { ...grammar, T: tables.map(quoteName), C: columns.map(quoteName) };
  const expand = (form: string): string =>
    form.replaceAll(/\$(\w)/g, (_all, letter: string) => expand(draw.pick(lists[letter] ?? [])));
  return () => expand('$S');
};
