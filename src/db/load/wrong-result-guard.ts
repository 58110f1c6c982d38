// Applies the refusals of authorizer/wrong-results.ts to SQL text that runs on a copy, where no
// statement passes the authorizer. The rows of a dump are neither parsed nor prepared for it.

import type { SchemaDb } from '#db/authorizer/schema-database.ts';
import { refuseMisalignedCopy, watchRename } from '#db/authorizer/wrong-results.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import { parseUserText } from '#db/sql/statement-text.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';

const dumpedRow = /^INSERT INTO [^\s(]+(?:\([^)]*\))? VALUES ?\(/;

const mayCopy = (text: string): boolean =>
  text.includes('*') && /\bSELECT\b/i.test(text) && !dumpedRow.test(text);

export class WrongResultGuard {
  readonly #engine: Engine;
  readonly #schemaOnlyDatabase: () => SchemaDb;
  #mayLackRowids = false;
  /** Any write may then fire a trigger that copies. */
  #mayCopyInTrigger = false;

  constructor(engine: Engine, schemaOnlyDatabase: () => SchemaDb) {
    this.#engine = engine;
    this.#schemaOnlyDatabase = schemaOnlyDatabase;
    for (const { sql } of objectsOf(engine)) this.#noteDefinition(sql);
  }

  /** Calls `run`, unless the text is refused beforehand. After a refusal, discard the copy. */
  around(text: string, run: () => void): Refusal | undefined {
    if (/^CREATE\b/i.test(text)) this.#noteDefinition(text);
    const isSuspect = this.#mayLackRowids && (this.#mayCopyInTrigger || mayCopy(text));
    const [parsed] = isSuspect || /^ALTER\b/i.test(text) ? parseUserText(text).statements : [];
    if (isSuspect && parsed?.access === 'write') {
      const schemaDb = this.#schemaOnlyDatabase();
      const isValid = schemaDb.errorOf(parsed.text) === undefined;
      const refusal = isValid && refuseMisalignedCopy(schemaDb, schemaDb.explain(parsed));
      if (refusal) return refusal;
    }
    const refuseRenamed = parsed && watchRename({ objects: () => objectsOf(this.#engine) }, parsed);
    run();
    return refuseRenamed?.();
  }

  #noteDefinition(sql: string): void {
    this.#mayLackRowids ||= /\bWITHOUT\b/i.test(sql);
    this.#mayCopyInTrigger ||= /\bTRIGGER\b/i.test(sql) && mayCopy(sql);
  }
}
