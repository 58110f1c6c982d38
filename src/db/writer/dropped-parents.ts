// Notices a table rebuild that forgot to turn foreign keys off. Its DROP TABLE deletes or clears
// the child rows, and the new table then takes the old name, so that nothing looks wrong.

import { CodedError } from '#base/errors.ts';
import { foldCase, quoteName } from '#db/sql/names.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf } from '#db/sql/tokenizer.ts';
import type { Engine, SqlError } from '#db/sqlite/connection.ts';

/** What one transaction has done so far. Names are in lower case. */
export interface DroppedParents {
  /** The children that lost rows or references, and every name that their parent had. */
  readonly losses: readonly { readonly child: string; readonly parent: string }[];
  readonly renames: readonly { readonly from: string; readonly to: string }[];
}

export const noDroppedParents: DroppedParents = { losses: [], renames: [] };

/**
 * The keys with an ON DELETE action that refer to a table, each with the condition that joins the
 * parent `p` to the child `c`. A key that names no columns refers to the primary key.
 */
const keysSql = `SELECT s.name, group_concat(format('p."%w" = c."%w"', x.name, k."from"), ' AND ')
  FROM main.sqlite_schema s, temp.pragma_foreign_key_list(s.name, 'main') k,
    temp.pragma_table_xinfo(:parent, 'main') x
  WHERE s.type = 'table' AND s.sql LIKE '%references%' AND lower(k."table") = :parent
    AND lower(s.name) <> :parent AND k.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')
    AND coalesce(lower(x.name) = lower(k."to"), x.pk = k.seq + 1)
  GROUP BY s.name, k.id`;

/** Call it before a statement runs. Returns the state for the case that it succeeds. */
export const droppedParentsAfter = (
  engine: Engine,
  before: DroppedParents,
  { verb, text, tokens }: ParsedStatement,
  keysEnforced: boolean,
): DroppedParents => {
  if (keywordOf(text, tokens[1]) !== 'TABLE') return before;
  const last = nameOf(text, tokens.at(-1));
  if (verb === 'ALTER') {
    const [from, rename, to] = tokens.slice(-4);
    if (keywordOf(text, rename) !== 'RENAME' || keywordOf(text, to) !== 'TO') return before;
    return { ...before, renames: [...before.renames, { from: nameOf(text, from), to: last }] };
  }
  if (verb !== 'DROP') return before;
  const children = keysEnforced && hasTable(engine, last) ? childrenInUse(engine, last) : [];
  const formerNames = before.renames.filter(({ to }) => to === last).map(({ from }) => from);
  const losses = [last, ...formerNames].flatMap((parent) =>
    children.map((child) => ({ child, parent })),
  );
  // The rows of a child that is dropped too were not meant to stay.
  return { ...before, losses: [...before.losses.filter(({ child }) => child !== last), ...losses] };
};

/** Most clients give each call a stream of its own, so their users may have sent the pragma. */
const rebuildAdvice = [
  'send PRAGMA foreign_keys=OFF before BEGIN, in the same request or stream, because a pool of connections forgets it:',
  'use migrate() in @libsql/client,',
  "executescript('PRAGMA foreign_keys=OFF; BEGIN') in Python, and in Alembic call that on op.get_bind().connection at the start of upgrade();",
  'in Go use one Exec or one db.Conn, in goose NO TRANSACTION with one StatementBegin and StatementEnd around it all,',
  'and in GORM send the pragma and migrate inside db.Connection()',
].join(' ');

/** Refuses the whole request; see `Command.restrictsDrop`. */
export const restrictedDropError = (parent: string, child: string): CodedError =>
  new CodedError(
    'statement_refused',
    `dropping the table ${parent} would delete or change rows of ${child} through a foreign key, so it was not dropped`,
    {
      hint: `To drop it on purpose, use a transaction, or first send PRAGMA foreign_keys=ON on the same stream. To rebuild it, drop any copy that this attempt has made, then ${rebuildAdvice}.`,
    },
  );

/** Call it after a statement has succeeded. Returns why its transaction must be rolled back. */
export const findRebuildError = (
  engine: Engine,
  { losses, renames }: DroppedParents,
): SqlError | undefined => {
  const loss = losses.find(({ parent }) => hasTable(engine, parent));
  if (loss === undefined) return undefined;
  // Alembic creates its copy before the transaction, and would stumble over it the next time.
  const copy = renames.findLast(({ to }) => to === loss.parent)?.from;
  const cleanup = copy === undefined ? '' : `DROP TABLE IF EXISTS ${quoteName(copy)}, then `;
  return {
    code: 'SQLITE_CONSTRAINT_FOREIGNKEY',
    message: `replacing the table ${loss.parent} would have deleted or changed rows of ${loss.child} through a foreign key, so the transaction was rolled back; ${cleanup}${rebuildAdvice}`,
  };
};

const hasTable = (engine: Engine, name: string): boolean =>
  engine
    .prepare("SELECT 1 FROM main.sqlite_schema WHERE type = 'table' AND lower(name) = ?")
    .all({ anonymous: [name] }, false).length > 0;

const childrenInUse = (engine: Engine, parent: string): readonly string[] =>
  engine
    .prepare(keysSql)
    .all({ anonymous: [], named: { parent } }, false)
    .filter(([child, refersToParent]) => {
      const tables = `main.${quoteName(String(child))} c, main.${quoteName(parent)} p`;
      const query = `SELECT 1 FROM ${tables} WHERE ${String(refersToParent)} LIMIT 1`;
      return engine.value(query) === 1;
    })
    .map(([child]) => foldCase(String(child)));
