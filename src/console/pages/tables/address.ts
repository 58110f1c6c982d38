// What the tables page shows, as in the URL `#/tables/Track?eq.GenreId=1&desc=Name&page=2`.
import type { Filter } from '#console/sql/filters.ts';
import type { Sort } from '#console/sql/table.ts';

export interface TableAddress {
  readonly view: 'Rows' | 'Structure';
  readonly filters: readonly Filter[];
  readonly sort: Sort | undefined;
  /** The first is 1. */
  readonly page: number;
}

const operatorsByName = new Map<string, Filter['operator']>([
  ['contains', 'contains'],
  ['eq', '='],
  ['ne', '<>'],
  ['lt', '<'],
  ['le', '<='],
  ['gt', '>'],
  ['ge', '>='],
  ['null', 'IS NULL'],
  ['notnull', 'IS NOT NULL'],
  ['is', 'is'],
  ['refers', 'refers to'],
]);
const namesByOperator = new Map([...operatorsByName].map(([name, operator]) => [operator, name]));

/** Parses the part after `?`, and ignores unknown parameters. Names and values stay untrusted. */
export const addressFrom = (search: string): TableAddress => {
  const parameters = new URLSearchParams(search);
  const filters = [...parameters].flatMap(([key, text]) => {
    const [, name = '', column = ''] = /^(\w+)\.(.*)$/s.exec(key) ?? [];
    const operator = operatorsByName.get(name);
    return operator === undefined ? [] : [{ column, operator, text }];
  });
  const column = parameters.get('desc') ?? parameters.get('asc');
  const page = parameters.get('page') ?? '';
  return {
    view: parameters.get('view') === 'structure' ? 'Structure' : 'Rows',
    filters,
    sort: column === null ? undefined : { column, isDescending: parameters.has('desc') },
    page: /^[1-9]\d{0,8}$/.test(page) ? Number(page) : 1,
  };
};

export const linkTo = (table: string, address: Partial<TableAddress> = {}): string => {
  const { view, filters = [], sort, page = 1 } = address;
  const parameters = new URLSearchParams();
  for (const { column, operator, text } of filters)
    parameters.append(`${namesByOperator.get(operator)}.${column}`, text);
  if (sort !== undefined) parameters.set(sort.isDescending ? 'desc' : 'asc', sort.column);
  if (page > 1) parameters.set('page', String(page));
  if (view === 'Structure') parameters.set('view', 'structure');
  const search = parameters.toString();
  return `#/tables/${encodeURIComponent(table)}${search && '?'}${search}`;
};
