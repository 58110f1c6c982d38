// What the twin asks SQLite about its schema. Never `table_list`: see schema-objects.ts.

/**
 * A rowid, a primary key or a unique index of which every column is given. NULLs are equal to
 * nothing, so columns that may hold them make nothing unique.
 */
export const uniqueText = `WITH given(name) AS (SELECT value FROM temp.json_each(:given)),
  columns AS (SELECT lower(name) AS name, lower(type) AS type, pk, "notnull" AS filled
    FROM temp.pragma_table_info(:table))
  SELECT 1 FROM sqlite_schema t WHERE t.rootpage > 0 AND lower(t.name) = lower(:table) AND EXISTS (
    SELECT 1 FROM given WHERE name IN ('rowid', 'oid', '_rowid_')
      AND name NOT IN (SELECT name FROM columns))
  UNION ALL SELECT 1 FROM columns WHERE pk = 1 AND type = 'integer'
    AND (SELECT count(*) FROM columns WHERE pk > 0) = 1 AND name IN (SELECT name FROM given)
  UNION ALL SELECT 1 FROM temp.pragma_index_list(:table) i WHERE i."unique" = 1 AND i.partial = 0
    AND NOT EXISTS (SELECT 1 FROM temp.pragma_index_info(i.name) c
      WHERE c.name IS NULL OR lower(c.name) NOT IN (SELECT name FROM given)
        OR lower(c.name) NOT IN (SELECT name FROM columns WHERE filled = 1))`;

/** The parent of each foreign key. */
export const parentsText = `SELECT lower(f."table") AS parent
  FROM sqlite_schema AS t, temp.pragma_foreign_key_list(t.name) AS f
  WHERE t.type = 'table' AND t.rootpage > 0`;

/** Columns that change with others of a table: generated ones, and by foreign keys. */
export const followersText = `SELECT lower(t.name) AS written, lower(t.name) AS changed, lower(c.name) AS name
    FROM sqlite_schema AS t, temp.pragma_table_xinfo(t.name) AS c
    WHERE t.type = 'table' AND t.rootpage > 0 AND c.hidden IN (2, 3)
  UNION SELECT lower(f."table"), lower(t.name), lower(f."from")
    FROM sqlite_schema AS t, temp.pragma_foreign_key_list(t.name) AS f
    WHERE t.type = 'table' AND t.rootpage > 0 AND f.on_update = 'CASCADE'`;

/** For the root page of a table or an index, the name and root page of its table. */
export const rootText = `SELECT name, rootpage FROM sqlite_schema WHERE type = 'table'
  AND name = (SELECT tbl_name FROM sqlite_schema WHERE rootpage = ? AND rootpage > 0)`;

/** Of the tables that SQLite makes for itself. */
export const ownColumns: ReadonlyMap<string, string> = new Map([
  ['sqlite_sequence', 'name,seq'],
  ['sqlite_stat1', 'tbl,idx,stat'],
  ['sqlite_stat4', 'tbl,idx,neq,nlt,ndlt,sample'],
]);

/** The view and the trigger of a name. */
export const textsText = `SELECT sql FROM sqlite_schema
  WHERE type IN ('view', 'trigger') AND lower(name) = lower(?)`;

/** An ANALYZE of an older version makes them without a change of the schema's index. */
export const statistics = ['sqlite_stat1', 'sqlite_stat4'].map((name) => ({
  type: 'table',
  name,
  sql: '',
}));

/** The table of a name, if the word CHECK is in its text. */
export const checkedText = `SELECT 1 FROM sqlite_schema
  WHERE type = 'table' AND name = ? COLLATE NOCASE AND sql LIKE '%check%'`;

/** UNIQUE indexes that may be partial, with the texts of their tables. */
export const partialText = `SELECT i.rootpage AS root, i.sql,
    (SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = i.tbl_name) AS tableSql
  FROM sqlite_schema AS i WHERE i.type = 'index' AND i.sql LIKE 'CREATE UNIQUE %WHERE%'`;
