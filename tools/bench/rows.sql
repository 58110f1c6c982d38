-- The table from which both clients read rows, in SQLite and in PostgreSQL.
DROP TABLE IF EXISTS rates_short;
CREATE TABLE rates_short (
  id INTEGER PRIMARY KEY, kind INTEGER, name TEXT, city TEXT, price DOUBLE PRECISION, note INTEGER
);
INSERT INTO rates_short
  WITH RECURSIVE c (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 100000)
  SELECT n, n % 97, 'name' || n, 'city' || (n % 500), n / 4.0, NULL FROM c
