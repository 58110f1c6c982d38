// What the guard cannot see of a file's schema, because no statement could have made it: rows of
// sqlite_schema that make nothing, and tables of virtual tables that those would have made
// otherwise. SQLite opens such a file, and fails later in a way that stops every node.
import { isUtf8 } from 'node:buffer';
import { type Engine, noBindings, openEngine } from '#db/sqlite/connection.ts';
import { hasRowids, type SchemaObject, tablesOf } from '#db/sqlite/schema-objects.ts';
import { folded } from '#sql/names.ts';
import { keywordOf, tokensOf } from '#sql/tokenizer.ts';
import { refuseFile } from './refuse-file.ts';

/**
 * Only the index of a constraint has no text. Triggers have names of their own. A name ends at a
 * NUL as SQLite reads it, but not as it drops it. VACUUM leaves out, without a word, a table or an
 * index whose text begins in small letters.
 */
const oddRowText = `SELECT CAST(name AS TEXT) FROM main.sqlite_schema
  GROUP BY type = 'trigger', lower(name) HAVING count(*) > 1
    OR type NOT IN ('table', 'index', 'view', 'trigger')
    OR typeof(type) || typeof(name) || typeof(tbl_name) <> 'texttexttext'
    OR instr(CAST(name || tbl_name AS BLOB), x'00') > 0
    OR type IN ('table', 'index') AND substr(sql, 1, 3) <> 'CRE'
    OR typeof(sql) <> 'text' AND NOT (sql IS NULL AND type = 'index')`;

/** As bytes: a text that is no UTF-8 would be judged, dropped and hashed under another name. */
const bytesText = `SELECT CAST(name AS TEXT),
  CAST(concat_ws(' ', name, tbl_name, sql) AS BLOB) FROM main.sqlite_schema`;

const checkEncoding = (engine: Engine): void => {
  for (const [name, bytes] of engine.prepare(bytesText).all(noBindings, false)) {
    if (bytes instanceof Uint8Array && isUtf8(bytes)) continue;
    throw refuseFile(`the definition of ${String(name)} in its schema is not UTF-8`);
  }
};

/** Columns, keys and indexes. Declared types differ between versions of SQLite, and tools. */
const shapeText = `SELECT
  (SELECT json_group_array(json_array(lower(name), pk, "notnull") ORDER BY cid)
    FROM temp.pragma_table_xinfo(:name, 'main')),
  (SELECT group_concat(origin ORDER BY origin) FROM temp.pragma_index_list(:name, 'main'))`;

/** What changes how rows are stored, and does not show in a shape. */
const unseen = new Set(['AUTOINCREMENT', 'CONFLICT', 'STRICT']);

const shapeOf = (engine: Engine, table: SchemaObject): string => {
  const { name, sql } = table;
  const [row] = engine.prepare(shapeText).all({ anonymous: [], named: { name } }, false);
  const words = tokensOf(sql).map((token) => keywordOf(sql, token));
  const options = words.filter((word) => unseen.has(word));
  return JSON.stringify([row, hasRowids(table), options]);
};

const checkShadows = (engine: Engine): void => {
  const tables = tablesOf(engine);
  const virtuals = tables.filter(({ kind }) => kind === 'virtual');
  if (virtuals.length === 0) return;
  const found = new Map(tables.map((table) => [folded(table.name), table]));
  const fresh = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
  try {
    for (const { sql } of virtuals) fresh.prepare(sql).run(noBindings);
    for (const made of tablesOf(fresh).filter(({ kind }) => kind === 'shadow')) {
      const table = found.get(folded(made.name));
      if (table !== undefined && shapeOf(engine, table) === shapeOf(fresh, made)) continue;
      throw refuseFile(`its table ${made.name} is not as the virtual table would have made it`);
    }
  } finally {
    fresh.close();
  }
};

/**
 * Of a file whose objects the guard has judged.
 *
 * @throws CodedError `bad_request`
 */
export const checkRows = (engine: Engine): void => {
  const odd = engine.value(oddRowText);
  if (odd !== undefined) throw refuseFile(`no statement has made ${String(odd)} in its schema`);
  checkEncoding(engine);
  checkShadows(engine);
};
