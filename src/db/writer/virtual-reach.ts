// Tells which writes may reach a virtual table. Those keep state in memory that a rollback does not
// restore, so the schema is reloaded after one. That takes milliseconds and drops all prepared
// statements, which a concurrent transaction could not afford at each of its steps.
//
// It judges by the names in the SQL, and errs towards yes.

import { operatorExtensions } from '#base/io/extension-list.ts';
import { foldCase } from '#db/sql/names.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { objectsOf, tablesAmong } from '#db/sqlite/schema-objects.ts';

/** For one version of the main schema. After DDL, also of TEMP objects, it is reloaded anyway. */
export class VirtualReach {
  readonly #engine: Engine;
  /** The tables and views whose changes may reach a virtual table, in lower case. */
  #names: ReadonlySet<string> | undefined;
  readonly #reaches = new WeakMap<ParsedStatement, boolean>();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  includes(parsed: ParsedStatement): boolean {
    // An extension's function can write to any table.
    if (operatorExtensions().length > 0) return true;
    this.#names ??= reachingNames(this.#engine);
    const [names, { text, tokens }] = [this.#names, parsed];
    const reaches =
      this.#reaches.get(parsed) ?? tokens.some((token) => names.has(nameOf(text, token)));
    this.#reaches.set(parsed, reaches);
    return reaches;
  }
}

const reachingNames = (engine: Engine): ReadonlySet<string> => {
  const objects = objectsOf(engine);
  /** For each name, the tables whose changes may change what has that name. */
  const causes = new Map<string, Set<string>>();
  const add = (name: string, cause: string): void => {
    causes.set(name, (causes.get(name) ?? new Set()).add(cause));
  };
  for (const { type, table, sql } of objects) {
    const tokens = type === 'trigger' || /references/i.test(sql) ? tokensOf(sql) : [];
    for (const [at, token] of tokens.entries()) {
      if (type === 'trigger') add(nameOf(sql, token), foldCase(table));
      // A change of the parent may cascade.
      else if (keywordOf(sql, token) === 'REFERENCES' && /\bon\b/i.test(sql))
        add(foldCase(table), nameOf(sql, tokens[at + 1]));
    }
  }
  const tables = tablesAmong(objects).filter(({ kind }) => kind !== 'table');
  const names = new Set(tables.map(({ name }) => foldCase(name)));
  // A Set's iterator also visits what is added meanwhile.
  for (const name of names) for (const cause of causes.get(name) ?? []) names.add(cause);
  return names;
};
