// Where the foreign keys lead from one row: to its parents, and to the rows that refer to it.
import { keyFiltersOf } from '#console/sql/filters.ts';
import { canFollow, childConditionOf, type ForeignKey } from '#console/sql/foreign-keys.ts';
import type { Table } from '#console/sql/table.ts';
import { literalOf, type Value } from '#console/sql/values.ts';
import { linkTo } from './address.ts';

type Row = readonly Value[];

interface Relation {
  readonly key: ForeignKey;
  readonly href: string;
}

const valuesOf = (table: Table, row: Row, columns: readonly string[]): Row =>
  columns.map((column) => row[table.columns.findIndex(({ name }) => name === column)] ?? null);

/** As in SQLite, a key with a NULL in any of its columns refers to nothing. */
export const parentsOf = (
  table: Table,
  row: Row,
  keys: readonly ForeignKey[],
): readonly Relation[] =>
  keys
    .filter((key) => key.child === table.name && canFollow(key))
    .flatMap((key) => {
      const values = valuesOf(table, row, key.from);
      if (values.includes(null)) return [];
      return { key, href: linkTo(key.parent, { filters: keyFiltersOf(key.to, 'is', values) }) };
    });

/** `condition` is SQL that matches the rows to which `href` leads. */
export const childrenOf = (
  table: Table,
  row: Row,
  keys: readonly ForeignKey[],
): readonly (Relation & { readonly condition: string })[] =>
  keys
    .filter((key) => key.parent === table.name && canFollow(key))
    .flatMap((key) => {
      const values = valuesOf(table, row, key.to);
      if (values.includes(null)) return [];
      return {
        key,
        href: linkTo(key.child, { filters: keyFiltersOf(key.from, 'refers to', values) }),
        condition: childConditionOf(key, values.map(literalOf)),
      };
    });
