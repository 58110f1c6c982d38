// Finds the objects that a statement created without scanning the whole schema: new rows of
// sqlite_schema have the highest rowids.
import type { Engine, EngineStatement } from '#db/sqlite/connection.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import { folded } from '#sql/names.ts';
import { virtualTableFrom } from '#sql/virtual-tables.ts';

const lastText = 'SELECT coalesce(max(rowid), 0) FROM main.sqlite_schema';

const addedText = `SELECT type, name, sql FROM main.sqlite_schema
  WHERE rowid > ? AND sql IS NOT NULL ORDER BY rowid`;

const virtualText = `SELECT CAST(sql AS TEXT) FROM main.sqlite_schema
  WHERE rootpage = 0 AND lower(type) = 'table' AND lower(name) = ?`;

/** Tracks additions to the schema of one connection. */
export class AddedObjects {
  readonly #last: EngineStatement;
  readonly #added: EngineStatement;
  readonly #virtual: EngineStatement;

  constructor(engine: Engine) {
    this.#last = engine.prepare(lastText);
    this.#added = engine.prepare(addedText);
    this.#virtual = engine.prepare(virtualText);
  }

  /** Call before a CREATE. Undefined if rowids are so large that they may not be ascending. */
  mark(): number | undefined {
    const last = Number(this.#last.all({ anonymous: [] }, false)[0]?.[0]);
    return Number.isSafeInteger(last) ? last : undefined;
  }

  /** The objects created after `mark`. Undefined if one has the name of a shadow table. */
  since(mark: number): readonly SchemaObject[] | undefined {
    const added = this.#added
      .all({ anonymous: [mark] }, false)
      .map(([type, name, sql]) => ({ type: String(type), name: String(name), sql: String(sql) }));
    return added.some((object) => this.#isShadow(object)) ? undefined : added;
  }

  #isShadow({ type, name }: SchemaObject): boolean {
    if (type !== 'table' || !name.includes('_')) return false;
    const owner = folded(name.slice(0, name.lastIndexOf('_')));
    return this.#virtual
      .all({ anonymous: [owner] }, false)
      .some(([sql]) => virtualTableFrom(owner, String(sql))?.reserved.includes(folded(name)));
  }
}
