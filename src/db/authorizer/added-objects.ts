// Finds the objects that a statement created without scanning the whole schema: new rows of
// sqlite_schema have the highest rowids.

import { foldCase } from '#db/sql/names.ts';
import { parseVirtualTable } from '#db/sql/virtual-tables.ts';
import type { Engine, EngineStatement } from '#db/sqlite/connection.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';

const maxRowidSql = 'SELECT coalesce(max(rowid), 0) FROM main.sqlite_schema';

const addedObjectsSql = `SELECT type, name, sql FROM main.sqlite_schema
  WHERE rowid > ? AND sql IS NOT NULL ORDER BY rowid`;

const virtualTableSql = `SELECT CAST(sql AS TEXT) FROM main.sqlite_schema
  WHERE rootpage = 0 AND lower(type) = 'table' AND lower(name) = ?`;

/** Tracks additions to the schema of one connection. */
export class AddedObjects {
  readonly #selectMaxRowid: EngineStatement;
  readonly #selectAdded: EngineStatement;
  readonly #selectVirtual: EngineStatement;

  constructor(engine: Engine) {
    this.#selectMaxRowid = engine.prepare(maxRowidSql);
    this.#selectAdded = engine.prepare(addedObjectsSql);
    this.#selectVirtual = engine.prepare(virtualTableSql);
  }

  /** Call before a CREATE. Undefined if rowids are so large that they may not be ascending. */
  mark(): number | undefined {
    const maxRowid = Number(this.#selectMaxRowid.all({ anonymous: [] }, false)[0]?.[0]);
    return Number.isSafeInteger(maxRowid) ? maxRowid : undefined;
  }

  /** The objects created after `mark`. Undefined if one has the name of a shadow table. */
  since(mark: number): readonly SchemaObject[] | undefined {
    const added = this.#selectAdded
      .all({ anonymous: [mark] }, false)
      .map(([type, name, sql]) => ({ type: String(type), name: String(name), sql: String(sql) }));
    return added.some((object) => this.#isShadow(object)) ? undefined : added;
  }

  #isShadow({ type, name }: SchemaObject): boolean {
    if (type !== 'table' || !name.includes('_')) return false;
    const owner = foldCase(name.slice(0, name.lastIndexOf('_')));
    return this.#selectVirtual
      .all({ anonymous: [owner] }, false)
      .some(([sql]) => parseVirtualTable(owner, String(sql))?.reserved.includes(foldCase(name)));
  }
}
