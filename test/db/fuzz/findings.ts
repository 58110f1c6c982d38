// Regression cases found by fuzzing. Each is authorized and, if allowed, executed.

/** Each text with the fault that it exposed. */
export const findings: readonly (readonly [reason: string, text: string])[] = [
  ['stored the build', 'INSERT INTO t(a) SELECT name FROM pragma_function_list'],
  ['stored the build', 'INSERT INTO t(a) SELECT compile_options FROM pragma_compile_options'],
  [
    'stored the order of objects in memory',
    "INSERT INTO u SELECT name, seq FROM pragma_index_list('t')",
  ],
  ['stored how an index is stored', 'INSERT INTO t(a) SELECT block FROM ft_data'],
  ['stored how an index is stored', 'CREATE TABLE n1 AS SELECT * FROM ft_idx'],
  ['stored page numbers', 'INSERT INTO t(a) SELECT rootpage FROM sqlite_schema'],
  ['stored page numbers', 'CREATE TABLE n1 AS SELECT * FROM sqlite_master'],
  ['used up a sequence', 'INSERT OR IGNORE INTO s(id) VALUES(1), (9223372036854775807), (NULL)'],
  ['drew a random rowid', 'REPLACE INTO t(id) VALUES(9223372036854775807), (NULL)'],
  ['crashed the reader', 'CREATE TABLE n1(a); EXPLAIN INSERT INTO n1 VALUES(1)'],
  ['crashed the reader', 'CREATE TABLE n1(a); EXPLAIN QUERY PLAN SELECT * FROM n1'],
  [
    'looked like a rollback of other requests',
    "INSERT INTO u(a) VALUES ($p) RETURNING RAISE(ROLLBACK, 'x'); EXPLAIN INSERT INTO rt DEFAULT VALUES",
  ],
  [
    'looked like a lock held by another connection',
    'INSERT INTO rt VALUES((SELECT id + 50 FROM rt LIMIT 1), 2, 3)',
  ],
  ['read the local clock', "INSERT INTO t(a) VALUES(julianday('now' || char(0)))"],
  ['looked like a write', 'PRAGMA journal_mode'],
  ['was refused', 'ALTER TABLE t ADD COLUMN n1 CHECK (n1 > 0)'],
];
