// What a statement has added to the schema, found without a look at all the rest: SQLite gives the
// rows of new objects rowids behind those that there are.
import type { Engine, EngineStatement } from '#db/sqlite/connection.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import { folded } from '#sql/names.ts';
import { virtualTableFrom } from '#sql/virtual-tables.ts';

const lastText = 'SELECT coalesce(max(rowid), 0) FROM main.sqlite_schema';

const behindText = `SELECT type, name, sql FROM main.sqlite_schema
  WHERE rowid > ? AND sql IS NOT NULL ORDER BY rowid`;

const virtualText = `SELECT CAST(sql AS TEXT) FROM main.sqlite_schema
  WHERE rootpage = 0 AND lower(type) = 'table' AND lower(name) = ?`;

/** Of one connection. */
export class AddedObjects {
  readonly #last: EngineStatement;
  readonly #behind: EngineStatement;
  readonly #virtual: EngineStatement;

  constructor(engine: Engine) {
    this.#last = engine.prepare(lastText);
    this.#behind = engine.prepare(behindText);
    this.#virtual = engine.prepare(virtualText);
  }

  /** Before a statement that only adds. Undefined where rowids near their end, and lose order. */
  mark(): number | undefined {
    const last = Number(this.#last.all({ anonymous: [] }, false)[0]?.[0]);
    return Number.isSafeInteger(last) ? last : undefined;
  }

  /** Behind it. Undefined when a virtual table would take one of them for its own. */
  since(mark: number): readonly SchemaObject[] | undefined {
    const added = this.#behind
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
