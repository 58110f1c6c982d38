// Finds the tables that pragmas such as table_info describe, so that a user with table rules can
// see the structure of its own tables without a right to the whole schema.

import { disclosureOf } from '#db/sql/pragmas.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { nameOf } from '#db/sql/tokenizer.ts';
import type { Allowed } from '#protocol/authorization.ts';
import type { SchemaDb } from './schema-database.ts';

/** A pragma by the name of its table, and its argument if that is a literal. */
interface Call {
  readonly name: string;
  readonly argument: string | undefined;
}

const showsStructure = (table: string): boolean => disclosureOf(table) === 'structure';

/** Adds `describes` to the result for a query, if its text alone decides what it describes. */
export const withDescribedTables = (
  allowed: Allowed,
  parsed: ParsedStatement,
  schemaDb: SchemaDb,
): Allowed => {
  if (!allowed.reads.some(showsStructure)) return allowed;
  // A trigger or a view could call a pragma with other arguments.
  if (allowed.access !== 'read' || allowed.reads.some(schemaDb.isView)) return allowed;
  const describes = callsIn(parsed).map((call) => tableOf(call, schemaDb));
  return describes.length > 0 && describes.every((table) => table !== undefined)
    ? { ...allowed, describes }
    : allowed;
};

/** `describes` for a text of several statements. Undefined unless it is known for each. */
export const describedByAll = (results: readonly Allowed[]): readonly string[] | undefined => {
  const lists = results
    .filter(({ reads }) => reads.some(showsStructure))
    .map(({ describes }) => describes);
  return lists.length > 0 && lists.every((list) => list !== undefined) ? lists.flat() : undefined;
};

const callsIn = ({ pragma, text, tokens }: ParsedStatement): readonly Call[] => {
  if (pragma !== undefined) return [{ name: `pragma_${pragma.name}`, argument: pragma.argument }];
  const names = tokens.map((token) => nameOf(text, token));
  // A condition on this hidden column can take the place of the argument.
  const mayOverride = names.includes('arg');
  return names.flatMap((name, at) => {
    if (!showsStructure(name)) return [];
    const [open, first, next] = tokens.slice(at + 1, at + 4);
    const isLiteral =
      open?.kind === 'open' &&
      first?.kind === 'string' &&
      (next?.kind === 'close' || next?.kind === 'comma');
    return { name, argument: isLiteral && !mayOverride ? nameOf(text, first) : undefined };
  });
};

const tableOf = ({ name, argument }: Call, schemaDb: SchemaDb): string | undefined => {
  if (argument === undefined || !/^pragma_index_x?info$/.test(name)) return argument;
  // These also take the name of a WITHOUT ROWID table.
  return schemaDb.tableOfIndex(argument) ?? argument;
};
