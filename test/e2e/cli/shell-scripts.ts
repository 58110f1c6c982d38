// Scripts that must give the same bytes in the shell and in sqlite3. They run in this order on one
// database, each in a directory of its own.

export interface ShellScript {
  readonly name: string;
  readonly script: string;
  /** Files that exist before it runs. */
  readonly files?: Readonly<Record<string, string>>;
  /** What the shell says on standard error, which is not compared. */
  readonly messages?: RegExp;
}

const inModes = (modes: string, query: string): string =>
  modes.replace(/\w+ ?/g, (mode) => `.mode ${mode}\n${query}\n`);

const rows = Array.from({ length: 100_000 }, (_, at) => `(${at}, 'row; ${at}')`);

export const shellScripts: readonly ShellScript[] = [
  {
    name: 'the schema, and a dump to the current output',
    script: `
CREATE TABLE [order](a, b);
INSERT INTO [order] VALUES (1, 'é'), (NULL, 2.5);
.dump
.once all.sql
.dump
CREATE TABLE poem(id INTEGER PRIMARY KEY, title TEXT, rating REAL, day DATE, good BOOLEAN);
INSERT INTO poem VALUES (1, 'Ode', 2, '1819-05-01', 1), (2, 'It''s "é", no?', NULL, NULL, 0);
CREATE TABLE "an author with a very long name"(name UNIQUE);
CREATE TABLE counted(id INTEGER PRIMARY KEY AUTOINCREMENT);
CREATE INDEX by_title ON poem(title);
.tables
.ta po%
.indexes
.indices poem
.schema
.sch poem
.schema cou*
`,
  },
  {
    name: 'modes, headings and separators',
    script: `SELECT * FROM poem;
${inModes('list csv tabs line json quote insert box table markdown', 'SELECT * FROM poem;')}
.mode col
SELECT * FROM poem;
${inModes('list csv tabs quote column', 'SELECT * FROM poem; SELECT * FROM poem WHERE 0;')}
.mode insert copy
SELECT id, title AS "the title" FROM poem;
.header OFF
.nullvalue 'n/a \\t'
${inModes('column lines csv', 'SELECT * FROM poem;')}
.h 1
.separator ;
SELECT 'a;b', 'a,b', '', ' ', 'a' || char(10) || 'b';
.mode list
.sep "\\t|" \\r\\n
SELECT * FROM poem;
`,
  },
  {
    name: 'numbers, BLOBs, and long values',
    script: `.headers on
${inModes(
  'list csv line column',
  `SELECT 0.333333333333333 a, 0.1 + 0.1 b, 1e14 c, 1e15 d, -1.5e-5 e, 1e-4 f, 9e999 g, 1e100 h,
    9223372036854775807 i, x'4142' j, 99999999999999.9 k;`,
)}
${inModes(
  'list column box table',
  `SELECT printf('%.130c', 'x') long, 'a' || char(9) || 'b' || char(13, 10) || 'c' || char(10) two
    UNION ALL SELECT printf('%.60c', 'y'), '';`,
)}
.width 4 -7
${inModes('column table', "SELECT 'abcdefghi' name, 1 n, 2 m;")}
`,
  },
  {
    name: 'output files, nested scripts, comments, a byte order mark and CRLF',
    files: {
      'out.csv': 'from an earlier run\n',
      'outer.sql': '.print outer\n.read "inner one.sql"\nSELECT 2',
      'inner one.sql': 'SELECT 1;\n.quit\nSELECT 3;\n',
    },
    script: `\ufeffSELECT 0;
-- An export.
.timeout 5000
.bail on
# Another comment.
/* One more,
.print hidden;
*/
.output out.csv
SELECT printf('%.200c', 'x');
.print a  "b\\t\\"c\\"" 'd\\te' \\101
.out stdout
.once once.txt
# not a command
SELECT 1; SELECT 2;
SELECT 3; -- not there
.read outer.sql
.echo on
SELECT 'echo'
  ;
.echo off
.exit 7
SELECT 4;
`.replaceAll('\n', '\r\n'),
  },
  {
    name: 'statements of many lines',
    script: `CREATE TABLE many(id, text);
CREATE TRIGGER noted AFTER INSERT ON counted BEGIN
  SELECT CASE WHEN 1 THEN 2 END;
  INSERT INTO many VALUES (-1, 'a;
.print b;
''END;');
END
;
INSERT INTO many VALUES
${rows.join(',\n')};
INSERT INTO counted DEFAULT VALUES; SELECT count(*), min(text) /* ;
; */ AS [a;
b] FROM many;
DROP TABLE many`,
  },
  {
    name: 'the files that .import takes',
    files: {
      'same.csv':
        '\ufeff"the id",text\r\n1,"a ""b"", c"\r\n2,"two\r\nlines\n"\n3,\n4,""\n5, é \n6,last',
      'odd.csv': 'a,b,A,,c\n2" long,"""x""",3,4,5\n1,2,3,4,5\n',
      'semicolons.csv': 'skipped\n1,5;"a;b"\n',
      'tabs.tsv': '1\tz\n2 x\ty"\n',
      'bars.txt': '1|Jo Smith\n2|Smith, Jo\n',
      'names.txt': 'Smith, Jo|2\n',
      'lines.txt': 'one\nthree\n',
      'empty.csv': '',
    },
    script: `CREATE TABLE pairs(a, b);
.import bars.txt pairs
CREATE TABLE lines(line);
.import lines.txt lines
.separator |
.import names.txt pairs
SELECT * FROM lines;
.import --csv same.csv same
.mode csv
.import odd.csv odd
.import empty.csv odd
SELECT * FROM odd;
.separator ;
.import -skip 1 semicolons.csv pairs
.mode tabs
.imp tabs.tsv pairs
.schema odd
.headers on
.mode quote
SELECT "the id", hex(text) FROM same;
SELECT * FROM odd;
SELECT * FROM pairs;
`,
    messages:
      /imported 6 rows \(lines 2 to 9\) into the new table same\nimported 2 rows \(lines 2 to 3\) into the new table odd/,
  },
  {
    name: 'transactions, pragmas and counters',
    script: `.bail off
.mode csv
.headers on
CREATE TABLE parent(id INTEGER PRIMARY KEY, name TEXT UNIQUE, born DATE, good BOOLEAN, size REAL);
CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE, name);
PRAGMA foreign_keys;
INSERT INTO parent VALUES (7, "ada", '1815-12-10', 1, 2), (9007199254740993, 'bob', 0, 0, 0.5);
INSERT INTO child VALUES (last_insert_rowid(), changes()), (404, 'orphan');
CREATE TABLE remembered AS SELECT last_insert_rowid() AS id;
SELECT * FROM remembered;
BEGIN;
SELECT changes(), last_insert_rowid(), total_changes();
DELETE FROM parent;
SELECT count(*), changes() FROM parent;
ROLLBACK;
SELECT * FROM parent;
PRAGMA foreign_keys = ON;
INSERT INTO child VALUES (405, 'refused');
BEGIN IMMEDIATE;
PRAGMA foreign_keys = OFF;
PRAGMA foreign_keys;
INSERT INTO parent(id, name) VALUES (1, 'cy');
INSERT INTO child VALUES (last_insert_rowid(), 'of-cy');
INSERT INTO parent(id, name) VALUES (2, 'dan'), (3, 'ada');
BEGIN;
SAVEPOINT a;
DELETE FROM parent WHERE id = 1;
SELECT * FROM child;
ROLLBACK TO a;
RELEASE a;
CREATE TEMP TABLE kept AS SELECT name FROM parent;
SELECT count(*) FROM kept;
DROP TABLE kept;
END;
COMMIT;
RELEASE a;
SELECT * FROM child;
SAVEPOINT Outer_one;
UPDATE parent SET size = 1;
SAVEPOINT inner_one;
SAVEPOINT outer_one;
UPDATE parent SET size = 2;
RELEASE outer_one;
SAVEPOINT outer_one;
ROLLBACK TO inner_one;
RELEASE "OUTER_ONE";
ROLLBACK;
SELECT id, size FROM parent;
SAVEPOINT undone;
DELETE FROM child;
ROLLBACK;
PRAGMA foreign_keys = OFF;
BEGIN;
CREATE TABLE rebuilt(id INTEGER PRIMARY KEY, name TEXT);
INSERT INTO rebuilt SELECT id, name FROM parent;
DROP TABLE parent;
ALTER TABLE rebuilt RENAME TO parent;
COMMIT;
SELECT * FROM child LEFT JOIN parent ON id = parent;
BEGIN;
DELETE FROM child;
`,
    messages: /the open transaction was rolled back\n$/,
  },
  { name: 'what the open transaction has left', script: 'SELECT count(*) FROM child' },
];
