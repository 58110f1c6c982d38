// The tables page: a list of tables, and the rows or the structure of one.
import type { TargetedSubmitEvent } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { runSql } from '#console/api/hrana.ts';
import { listedTables, may, mayAccess } from '#console/api/session.ts';
import {
  type Filter,
  guessTable,
  isEditable,
  listTables,
  operators,
  type Query,
  readTable,
  type Sort,
  selectSql,
  type Table,
} from '#console/sql/table.ts';
import { literalOf, quoteName, type Value } from '#console/sql/values.ts';
import {
  Badge,
  Button,
  Card,
  Empty,
  Icon,
  List,
  Notice,
  Segments,
  Spinner,
} from '#console/widgets/basics.tsx';
import { formatBytes, formatCompact, formatCount } from '#console/widgets/format.ts';
import { Grid } from '#console/widgets/grid.tsx';
import { useLoad } from '#console/widgets/load.ts';
import { RowPanel } from './row-panel.tsx';

const pageRows = 100;
/** Counting reads every row, so it stops here. */
const countedRowsMax = 1_000_000;
const countsPerQuery = 100;

const queryWith =
  (signal: AbortSignal): Query =>
  async (sql) =>
    (await runSql(sql, signal)).rows;

const linkTo = (table: string): string => `#/tables/${encodeURIComponent(table)}`;

const countRows = async (query: Query, tables: readonly string[]) => {
  const counts = new Map<string, number>();
  for (let from = 0; from < tables.length; from += countsPerQuery) {
    const names = tables.slice(from, from + countsPerQuery);
    const selects = names.map(
      (name) => `(SELECT count(*) FROM (SELECT 1 FROM ${quoteName(name)} LIMIT ${countedRowsMax}))`,
    );
    const [row] = await query(`SELECT ${selects.join(', ')}`);
    for (const [at, name] of names.entries()) counts.set(name, Number(row?.[at]));
  }
  return counts;
};

export const TablesPage = ({ argument }: { readonly argument: string }) => {
  const [search, setSearch] = useState('');
  // Counts the edits and refreshes, after which everything is loaded again.
  const [revision, setRevision] = useState(0);
  const listed = useLoad(
    async (signal) =>
      listedTables()?.map((name) => ({ name, kind: 'table' })) ?? listTables(queryWith(signal)),
    [revision],
  );
  const tables = listed.value;
  const stored = tables?.filter(({ kind }) => kind === 'table').map(({ name }) => name) ?? [];
  const counts = useLoad((signal) => countRows(queryWith(signal), stored), [tables]).value;
  const selected = argument || tables?.[0]?.name;

  if (selected === undefined) {
    return (
      <div class="workspace">
        <header class="toolbar">
          <h1>Tables</h1>
        </header>
        <Notice>{listed.error}</Notice>
        {listed.isLoading && <Spinner />}
        {tables && (
          <Empty icon="table" title="There are no tables yet">
            Create one on the <a href="#/query">query page</a>, or load a database with{' '}
            <code>stockade restore</code>.
          </Empty>
        )}
      </div>
    );
  }
  return (
    <div class="tables">
      <nav aria-label="Tables">
        <input
          type="search"
          aria-label="Find a table"
          placeholder="Find a table"
          onInput={({ currentTarget }) => setSearch(currentTarget.value.toLowerCase())}
        />
        <div>
          {tables
            ?.filter(({ name }) => name.toLowerCase().includes(search))
            .map(({ name, kind }) => {
              const count = counts?.get(name);
              return (
                <a
                  key={name}
                  href={linkTo(name)}
                  title={name}
                  aria-current={name === selected && 'page'}
                >
                  <Icon name={kind === 'view' ? 'view' : 'table'} />
                  <span>{name}</span>
                  <small>
                    {count === undefined ? kind.replace('table', '') : formatCompact(count)}
                    {count === countedRowsMax && '+'}
                  </small>
                </a>
              );
            })}
        </div>
      </nav>
      <TableView
        key={selected}
        name={selected}
        revision={revision}
        onChanged={() => setRevision(revision + 1)}
      />
    </div>
  );
};

interface Revised {
  readonly revision: number;
  readonly onChanged: () => void;
}

const TableView = ({ name, ...revised }: Revised & { readonly name: string }) => {
  const [view, setView] = useState<'Rows' | 'Structure'>('Rows');
  const seesSchema = listedTables() === undefined;
  const { value: table, error } = useLoad(
    (signal) =>
      seesSchema
        ? readTable(queryWith(signal), name)
        : guessTable(async (sql) => (await runSql(sql, signal)).columns, name),
    [revised.revision],
  );
  return (
    <div class="workspace">
      <header class="toolbar">
        <h1>{name}</h1>
        <Button class="quiet" icon="refresh" label="Refresh" onClick={revised.onChanged} />
        {seesSchema && (
          <Segments label="View" choices={['Rows', 'Structure']} value={view} onChange={setView} />
        )}
      </header>
      <Notice>{error}</Notice>
      {table === undefined && error === undefined && <Spinner />}
      {table &&
        (view === 'Rows' ? <TableRows table={table} {...revised} /> : <Structure table={table} />)}
    </div>
  );
};

const TableRows = ({ table, revision, onChanged }: Revised & { readonly table: Table }) => {
  const [filters, setFilters] = useState<readonly Filter[]>([]);
  const [sort, setSort] = useState<Sort>();
  const [offset, setOffset] = useState(0);
  const [opened, setOpened] = useState<{ row?: readonly Value[] | undefined; column: number }>();
  // One row more tells whether there is a next page.
  const sql = `${selectSql(table, filters, sort)} LIMIT ${pageRows + 1} OFFSET ${offset}`;
  const page = useLoad(
    async (signal) => {
      const rows = await queryWith(signal)(sql);
      // Rows stay with the structure that they were read with, even if the table is altered.
      return { table, offset, rows: rows.slice(0, pageRows), hasMore: rows.length > pageRows };
    },
    [sql, revision],
  );
  const shown = page.value;
  const columns = useMemo(() => shown?.table.columns.map(({ name }) => name) ?? [], [shown]);
  const mayEdit = isEditable(table) && may('execute') && mayAccess('write', table.name);

  const filterBy = (next: readonly Filter[]): void => {
    setFilters(next);
    setOffset(0);
  };
  const sortBy = (column: string): void => {
    if (sort?.column !== column) setSort({ column, isDescending: false });
    else setSort(sort.isDescending ? undefined : { column, isDescending: true });
    setOffset(0);
  };

  return (
    <>
      <div class="toolbar filters">
        <FilterForm table={table} onAdd={(filter) => filterBy([...filters, filter])} />
        {filters.map((filter, at) => (
          <Button
            key={at}
            class="chip"
            title="Remove this filter"
            onClick={() => filterBy(filters.toSpliced(at, 1))}
          >
            {`${filter.column} ${filter.operator} ${filter.text}`}
            <Icon name="close" />
          </Button>
        ))}
        {mayEdit && (
          <Button class="primary last" icon="plus" onClick={() => setOpened({ column: 0 })}>
            Insert row
          </Button>
        )}
      </div>
      <Notice>{page.error}</Notice>
      {shown === undefined && page.isLoading && <Spinner />}
      {shown?.rows.length === 0 && (
        <Empty
          icon="table"
          title={filters.length > 0 ? 'No row matches the filters' : 'There are no rows here'}
        />
      )}
      {shown && shown.rows.length > 0 && (
        <Grid
          key={shown.offset}
          columns={columns}
          rows={shown.rows}
          firstNumber={shown.offset + 1}
          sort={sort}
          onSort={sortBy}
          onOpen={(row, column) => setOpened({ row: shown.rows[row], column })}
        />
      )}
      {shown && (
        <footer class="toolbar summary" aria-busy={page.isLoading}>
          <p role="status">
            {shown.rows.length > 0 &&
              `Rows ${formatCount(shown.offset + 1)}–${formatCount(shown.offset + shown.rows.length)}`}
          </p>
          <small>Double-click a row, or press Enter, to {mayEdit ? 'edit' : 'open'} it</small>
          <Button
            icon="left"
            label="Previous page"
            disabled={offset === 0}
            onClick={() => setOffset(offset - pageRows)}
          />
          <Button
            icon="right"
            label="Next page"
            disabled={!shown.hasMore}
            onClick={() => setOffset(shown.offset + pageRows)}
          />
        </footer>
      )}
      {opened && shown && (
        <RowPanel
          table={shown.table}
          row={opened.row}
          focusedColumn={opened.column}
          mayEdit={mayEdit}
          onChanged={onChanged}
          onClose={() => setOpened(undefined)}
        />
      )}
    </>
  );
};

const FilterForm = (props: { readonly table: Table; readonly onAdd: (filter: Filter) => void }) => {
  const [column, setColumn] = useState(0);
  const [operator, setOperator] = useState(0);
  const [text, setText] = useState('');
  const needsText = operators[operator]?.startsWith('IS') === false;
  const submit = (event: TargetedSubmitEvent<HTMLFormElement>): void => {
    event.preventDefault();
    props.onAdd({
      column: props.table.columns[column]?.name ?? '',
      operator: operators[operator] ?? 'contains',
      text: needsText ? text : '',
    });
    setText('');
  };
  return (
    <form onSubmit={submit}>
      <select
        aria-label="Column"
        onChange={({ currentTarget }) => setColumn(currentTarget.selectedIndex)}
      >
        {props.table.columns.map(({ name }) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      <select
        aria-label="Operator"
        onChange={({ currentTarget }) => setOperator(currentTarget.selectedIndex)}
      >
        {operators.map((name) => (
          <option key={name}>{name.toLowerCase()}</option>
        ))}
      </select>
      {needsText && (
        <input
          aria-label="Value"
          placeholder="Value"
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      )}
      <Button type="submit" icon="filter">
        Filter
      </Button>
    </form>
  );
};

const Structure = ({ table }: { readonly table: Table }) => {
  const bytes = useLoad(
    async (signal) => {
      const [row] = await queryWith(signal)(
        `SELECT sum(pgsize) FROM dbstat WHERE name = ${literalOf(table.name)}`,
      );
      return Number(row?.[0]);
    },
    [table],
  ).value;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
    <div class="page" tabIndex={0}>
      <Card title="Columns" note={bytes ? `${formatBytes(bytes)} of rows` : ''}>
        <List
          items={table.columns}
          columns={{
            Name: ({ name }) => <b>{name}</b>,
            Type: ({ type }) => <code>{type}</code>,
            Default: ({ defaultSql }) => <code>{defaultSql}</code>,
            Constraints: ({ isKey, isNotNull, isGenerated }) => [
              isKey && <Badge tone="good">primary key</Badge>,
              isNotNull && <Badge>not null</Badge>,
              isGenerated && <Badge>generated</Badge>,
            ],
          }}
        />
      </Card>
      <Card title="Indexes">
        <List
          items={table.indexes}
          empty="There are no indexes."
          columns={{
            Name: ({ name }) => <b>{name}</b>,
            Columns: ({ columns }) => (
              <code>{columns.map(({ name }) => name ?? '(expression)').join(', ')}</code>
            ),
            Unique: ({ isUnique }) => (isUnique ? 'yes' : 'no'),
          }}
        />
      </Card>
      <Card title="Foreign keys">
        <List
          items={table.foreignKeys}
          empty="There are no foreign keys."
          columns={{
            Columns: ({ from }) => <b>{from}</b>,
            References: (key) => [
              <a href={linkTo(key.table)}>{key.table}</a>,
              key.to && <code> ({key.to})</code>,
            ],
            'On update': ({ onUpdate }) => onUpdate.toLowerCase(),
            'On delete': ({ onDelete }) => onDelete.toLowerCase(),
          }}
        />
      </Card>
      <Card title="Definition">
        <pre>{table.sql}</pre>
      </Card>
    </div>
  );
};
