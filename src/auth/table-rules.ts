// The table rules of a restricted user, applied to what the authorizer has found in a statement.

import { foldCase } from '#sql/names.ts';

/** The tables a statement accesses, including through views, triggers and cascades. */
export interface AccessedTables {
  readonly access: 'read' | 'write' | 'schema';
  readonly reads: readonly string[];
  readonly writes: readonly string[];
}

/** Table-valued functions that only return their arguments. */
const harmlessTableFunctions: ReadonlySet<string> = new Set([
  'json_each',
  'json_tree',
  'jsonb_each',
  'jsonb_tree',
  'vec_each',
]);

const everyTable = '*';

/** These hold values and counts from every table. */
const derivedTable = /^sqlite_(?:stat\d|sequence)$/i;

/** These hold the definitions of objects, and no rows of them. */
const schemaTable =
  /^(?:sqlite_(?:temp_)?(?:schema|master)|pragma_(?:(?:table|index)_(?:list|x?info)|foreign_key_list))$/i;

/** The rules beside the lists of tables. */
interface FurtherRules {
  /** The definitions of all objects may be read. */
  readonly schema?: boolean;
}

/** The tables a user may read and write. */
export class TableRules {
  readonly #read: ReadonlySet<string>;
  readonly #write: ReadonlySet<string>;
  readonly #schema: boolean;

  /** Table names are ASCII case-insensitive, and `*` matches every table. */
  constructor(
    read: readonly string[],
    write: readonly string[],
    { schema = false }: FurtherRules = {},
  ) {
    this.#read = new Set(read.map(foldCase));
    this.#write = new Set(write.map(foldCase));
    this.#schema = schema;
  }

  /** The first forbidden action, such as "read the table t", or undefined if all are allowed. */
  deniedAction({ access, reads, writes }: AccessedTables): string | undefined {
    // A trigger or view would run with the rights of other users.
    if (access === 'schema') return 'change the schema';
    const write = writes.find((name) => !this.#has(this.#write, name));
    if (write !== undefined) return `write the table ${write}`;
    const read = reads.find((name) => !this.#mayRead(name));
    return read === undefined ? undefined : `read the table ${read}`;
  }

  /** The lower-case names of the tables that may be read; undefined for all. */
  get readable(): readonly string[] | undefined {
    if (this.#read.has(everyTable)) return undefined;
    return [...this.#read].filter((name) => !derivedTable.test(name));
  }

  /** Without foreign keys, a write could break the constraints of tables that the rules protect. */
  get mayDisableForeignKeys(): boolean {
    return this.#write.has(everyTable);
  }

  /** Sorted and in lower case. Unused rules are absent, so that its digest equals that of 1.3. */
  get canonicalForm(): Readonly<Record<'read' | 'write', readonly string[]>> & FurtherRules {
    return {
      read: [...this.#read].sort(),
      write: [...this.#write].sort(),
      ...(this.#schema && { schema: true }),
    };
  }

  #mayRead(name: string): boolean {
    if (this.#has(this.#read, name) || harmlessTableFunctions.has(name)) return true;
    return this.#schema && schemaTable.test(name);
  }

  #has(allowed: ReadonlySet<string>, name: string): boolean {
    return allowed.has(everyTable) || (allowed.has(foldCase(name)) && !derivedTable.test(name));
  }
}
