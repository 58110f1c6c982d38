// The table rules of a restricted user, applied to what the authorizer has found in a statement.

import { foldCase } from '#db/sql/names.ts';
import { disclosureOf } from '#db/sql/pragmas.ts';
import type { Allowed } from '#protocol/authorization.ts';

/** The tables a statement accesses, including through views, triggers and cascades. */
export type AccessedTables = Pick<
  Allowed,
  'access' | 'reads' | 'writes' | 'describes' | 'views' | 'viewProblem'
>;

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

/** Whether a table holds the definitions of objects, and none of their rows. */
const showsSchema = (name: string): boolean =>
  /^sqlite_(?:temp_)?(?:schema|master)$/i.test(name) || disclosureOf(name) === 'structure';

const schemaAdvice = 'an administrator can allow that with: stockade user rules NAME --schema';

/** The rules beside the lists of tables. */
interface FurtherRules {
  /** Views that may be read without a right to their tables. */
  readonly views?: readonly string[];
  /** The definitions of all objects may be read. */
  readonly schema?: boolean;
}

/** The tables a user may read and write. */
export class TableRules {
  /** The granted views, sorted and in lower case. */
  readonly views: readonly string[];
  readonly #read: ReadonlySet<string>;
  readonly #write: ReadonlySet<string>;
  readonly #schema: boolean;

  /** Table names are ASCII case-insensitive, and `*` matches every table. */
  constructor(
    read: readonly string[],
    write: readonly string[],
    { views = [], schema = false }: FurtherRules = {},
  ) {
    this.#read = new Set(read.map(foldCase));
    this.#write = new Set(write.map(foldCase));
    this.views = [...new Set(views.map(foldCase))].sort();
    this.#schema = schema;
  }

  /** The first forbidden action, such as "read the table t", or undefined if all are allowed. */
  deniedAction(accessed: AccessedTables): string | undefined {
    const { access, reads, writes, viewProblem } = accessed;
    // A trigger or view would run with the rights of other users.
    if (access === 'schema') return 'change the schema';
    const write = writes.find((name) => !this.#has(this.#write, name));
    if (write !== undefined) return `write the table ${write}`;
    // The rules may have changed since the statement was analyzed for them.
    const view = accessed.views?.find((name) => !this.views.includes(name));
    if (view !== undefined) return `read the view ${view}`;
    const read = reads.find((name) => !this.#mayRead(name, accessed));
    if (read === undefined) return undefined;
    const advice = showsSchema(read) ? schemaAdvice : viewProblem;
    return advice === undefined ? `read the table ${read}` : `read the table ${read}; ${advice}`;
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

  /** Sorted and in lower case. Unused rules are absent, because peers compare its digest. */
  get canonicalForm(): Readonly<Record<'read' | 'write', readonly string[]>> & FurtherRules {
    return {
      read: [...this.#read].sort(),
      write: [...this.#write].sort(),
      ...(this.views.length > 0 && { views: this.views }),
      ...(this.#schema && { schema: true }),
    };
  }

  #mayRead(name: string, accessed: AccessedTables): boolean {
    if (this.#isListed(name, accessed) || harmlessTableFunctions.has(name)) return true;
    if (this.#schema && showsSchema(name)) return true;
    const disclosure = disclosureOf(name);
    return disclosure === 'structure' ? this.#mayDescribe(accessed) : disclosure === 'settings';
  }

  #mayDescribe(accessed: AccessedTables): boolean {
    const isOwn = (name: string) => this.#isListed(name, accessed) || this.#has(this.#write, name);
    return accessed.describes?.every(isOwn) === true;
  }

  /** Only the authorizer knows whether a name in `views` is that of a view that can be granted. */
  #isListed(name: string, { views }: AccessedTables): boolean {
    return this.#has(this.#read, name) || views?.includes(foldCase(name)) === true;
  }

  #has(allowed: ReadonlySet<string>, name: string): boolean {
    return allowed.has(everyTable) || (allowed.has(foldCase(name)) && !derivedTable.test(name));
  }
}
