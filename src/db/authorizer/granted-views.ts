// Lets a user read a view without a right to its tables (docs/guides/users.md).
//
// SQLite names the view through which a statement reads a table, but a common table expression can
// take that name. So the statement is analyzed once more, on a schema in which each granted view is
// a *stand-in*: a view with the same columns that reads nothing. Whatever the statement still
// reaches there, it reaches by itself, and the user's rules must allow.
//
// A view in a subquery looks for a name in the outer query if it does not have that name itself.
// That matters only for TRUE and FALSE, which SQLite takes for constants once it has found no such
// column. Any other unknown name makes the view invalid. Outer WITH and WINDOW clauses are hidden.
//
// A migration can replace a view, so each version of the schema decides again which grants apply.

import { isDeepStrictEqual } from 'node:util';
import { foldCase, quoteName } from '#db/sql/names.ts';
import { barrierClause, viewShapeOf, withBooleansAsNames } from '#db/sql/view-shape.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import type { Allowed, AuthorizationResult } from '#protocol/authorization.ts';
import type { SchemaDb } from './schema-database.ts';

type OpenSchema = (objects: readonly SchemaObject[]) => SchemaDb;

/** The grants of one user, for one version of the schema. */
export class GrantedViews {
  /** The lower-case names in the user's rules. */
  readonly names: readonly string[];
  readonly #withStandIns: SchemaDb;
  /** The names whose grant applies, and for other views the reason why not. */
  readonly #granted = new Set<string>();
  readonly #problems = new Map<string, string>();

  /**
   * @param schemaDb has the real schema
   * @param open makes a database with a variant of it
   */
  constructor(names: readonly string[], schemaDb: SchemaDb, open: OpenSchema) {
    this.names = names;
    const realObjects = schemaDb.objects();
    using cleanUp = new DisposableStack();
    const withoutBooleans = openWithoutBooleans(realObjects, open);
    cleanUp.defer(() => withoutBooleans?.close());
    const objects = realObjects.map((object) => {
      const name = foldCase(object.name);
      if (object.type !== 'view' || !names.includes(name)) return object;
      const standIn = standInFor(object, schemaDb, withoutBooleans);
      if (typeof standIn === 'string') {
        this.#problems.set(name, `the view ${object.name} cannot be granted, because ${standIn}`);
        return object;
      }
      this.#granted.add(name);
      return standIn;
    });
    this.#withStandIns = open(objects);
  }

  /**
   * Removes from a statement's result the tables that only granted views reach. If the second
   * analysis fails, the grants do not apply.
   *
   * @param real the result on the real schema, which alone decides whether the statement is safe
   * @param analyze repeats that analysis on another schema
   */
  apply(real: Allowed, analyze: (schemaDb: SchemaDb) => AuthorizationResult): Allowed {
    // A statement with `describes` reads no view.
    if (real.describes !== undefined) return { ...real, views: this.#grantedAmong(real.describes) };
    const own = analyze(this.#withStandIns);
    if (own.kind !== 'allowed') return real;
    const { reads } = own;
    const views = this.#grantedAmong(reads);
    const [viewProblem] = reads.flatMap((name) => this.#problems.get(foldCase(name)) ?? []);
    return { ...real, reads, views, ...(viewProblem !== undefined && { viewProblem }) };
  }

  close(): void {
    this.#withStandIns.close();
  }

  #grantedAmong(names: readonly string[]): readonly string[] {
    return names.map(foldCase).filter((name) => this.#granted.has(name));
  }
}

/** The schema in which views read TRUE and FALSE only as names. Undefined if none has them. */
const openWithoutBooleans = (
  objects: readonly SchemaObject[],
  open: OpenSchema,
): SchemaDb | undefined => {
  const changed = objects.map((object) =>
    object.type === 'view' ? { ...object, sql: withBooleansAsNames(object.sql) } : object,
  );
  return isDeepStrictEqual(changed, objects) ? undefined : open(changed);
};

/**
 * The stand-in, or the reason why the view cannot be granted. A table would not do: it has a rowid,
 * or else a key that cannot be NULL, for which SQLite would drop parts of the statement unseen.
 */
const standInFor = (
  view: SchemaObject,
  schemaDb: SchemaDb,
  withoutBooleans: SchemaDb | undefined,
): SchemaObject | string => {
  const text = `SELECT * FROM main.${quoteName(view.name)}`;
  const prepared = schemaDb.prepare(text, () => undefined);
  if (prepared.kind !== 'prepared') return 'its query is invalid';
  if (withoutBooleans?.errorOf(text) !== undefined)
    return 'a query could redefine TRUE or FALSE in it, or in a view that it reads; write 1 and 0 instead, and iif(x, 1, 0) for x IS TRUE';
  // Given the number of the view's cursor, highlight() returns any column of its current row.
  if (schemaDb.explain({ text, explained: false }).some(({ opcode }) => opcode === 'VOpen'))
    return 'it reads a virtual table or a table-valued function; define it on ordinary tables';
  const clause = missingClauseOf(view, schemaDb);
  if (clause !== undefined)
    return `errors could reveal the rows that it hides; append ${clause} to its definition`;
  const columns = prepared.columns.map((name) => `NULL AS ${quoteName(name)}`);
  return {
    ...view,
    sql: `CREATE VIEW ${quoteName(view.name)} AS SELECT ${columns.join()} ${barrierClause}`,
  };
};

const missingClauseOf = ({ sql }: SchemaObject, schemaDb: SchemaDb): string | undefined => {
  const shape = viewShapeOf(sql);
  if (shape.kind === 'open') return shape.lacks;
  return shape.kind === 'projection' && schemaDb.isView(shape.source) ? barrierClause : undefined;
};
