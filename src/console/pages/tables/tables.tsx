// The tables page: a list of tables, and the rows or the structure of one.
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { queryWith, runOwnQuery } from '#console/api/hrana.ts';
import { listedTables, mayAccess, mayReadSchema } from '#console/api/session.ts';
import { type ForeignKey, foreignKeySources, readForeignKeys } from '#console/sql/foreign-keys.ts';
import {
  countedRowsMax,
  countRows,
  countSql,
  guessTable,
  listTables,
  type Query,
  readTable,
  type Table,
} from '#console/sql/table.ts';
import { Button, Empty, Icon, Notice, Segments, Spinner } from '#console/widgets/basics.tsx';
import { formatCompact } from '#console/widgets/format.ts';
import { useLoad } from '#console/widgets/load.ts';
import { foldCase } from '#db/sql/names.ts';
import { addressFrom, linkTo, type TableAddress } from './address.ts';
import { TableRows } from './rows.tsx';
import { Structure } from './structure.tsx';

/** As much as the user may read. */
interface Schema {
  readonly tables: readonly Pick<Table, 'name' | 'kind'>[];
  readonly foreignKeys: readonly ForeignKey[];
}

const readableTables = async (query: Query): Promise<Schema['tables']> => {
  const listed = listedTables();
  if (listed === undefined) return await listTables(query);
  if (!mayReadSchema())
    return listed.map((name) => ({ name, kind: mayAccess('read', name) ? 'table' : 'view' }));
  return (await listTables(query)).filter(({ name }) => listed.includes(foldCase(name)));
};

const readSchema = async (query: Query): Promise<Schema> => {
  const tables = await readableTables(query);
  const names = tables.map(({ name }) => name);
  const seesKeys =
    mayReadSchema() || foreignKeySources.every((source) => mayAccess('read', source));
  return { tables, foreignKeys: seesKeys ? await readForeignKeys(query, names) : [] };
};

const countTables = async (query: Query, tables: Schema['tables']) => {
  const stored = tables.filter(({ kind }) => kind === 'table');
  const counts = await countRows(
    query,
    stored.map(({ name }) => countSql(name, [])),
  );
  return new Map(stored.map(({ name }, at) => [name, counts[at]]));
};

export const TablesPage = ({
  argument,
  search,
}: {
  readonly argument: string;
  readonly search: string;
}) => {
  const [sought, setSought] = useState('');
  // Counts the edits and refreshes, after which everything is loaded again.
  const [revision, setRevision] = useState(0);
  const listed = useLoad((signal) => readSchema(queryWith(signal)), [revision]);
  const schema = listed.value;
  const tables = schema?.tables;
  const counts = useLoad((signal) => countTables(queryWith(signal), tables ?? []), [tables]).value;
  const named = tables?.find(
    ({ name }) => argument === '' || foldCase(name) === foldCase(argument),
  );
  const selected = named?.name ?? argument;
  const list = useRef<HTMLDivElement>(null);
  // A foreign key can lead to a table that is out of view.
  useEffect(() => {
    list.current?.querySelector('[aria-current=page]')?.scrollIntoView({ block: 'nearest' });
  }, [named?.name]);

  if (schema === undefined || schema.tables.length === 0) {
    return (
      <div class="workspace">
        <header class="toolbar">
          <h1>Tables</h1>
        </header>
        <Notice>{listed.error}</Notice>
        {listed.isLoading && <Spinner />}
        {tables && listedTables() && (
          <Empty icon="table" title="Your table rules name no table that exists" />
        )}
        {tables && !listedTables() && (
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
          onInput={({ currentTarget }) => setSought(currentTarget.value.toLowerCase())}
        />
        <div ref={list}>
          {tables
            ?.filter(({ name }) => name.toLowerCase().includes(sought))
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
      <div class="workspace">
        <Notice>{listed.error}</Notice>
        <TableView
          key={selected}
          name={selected}
          schema={schema}
          search={search}
          onChanged={() => setRevision((count) => count + 1)}
        />
      </div>
    </div>
  );
};

const TableView = (props: {
  readonly name: string;
  readonly schema: Schema;
  readonly search: string;
  readonly onChanged: () => void;
}) => {
  const { name, schema, search, onChanged } = props;
  const address = useMemo(() => addressFrom(search), [search]);
  const seesSchema = mayReadSchema();
  const { value: table, error } = useLoad(
    async (signal) => {
      // The name comes from the URL. SQLite would also take that of a table-valued function.
      if (!schema.tables.some((each) => each.name === name))
        throw new Error(
          `There is no table ${name}${listedTables() ? ' in your table rules' : ''}.`,
        );
      return await (seesSchema
        ? readTable(queryWith(signal), name)
        : guessTable((sql) => runOwnQuery(sql, signal), name));
    },
    [schema],
  );
  const navigate = (change: Partial<TableAddress>): void => {
    location.hash = linkTo(name, { ...address, ...change });
  };
  const view = seesSchema ? address.view : 'Rows';
  return (
    <>
      <header class="toolbar">
        <h1>{name}</h1>
        {/* In a narrow window, this replaces the heading and the list of tables. */}
        <select
          aria-label="Table"
          value={name}
          onChange={({ currentTarget }) => {
            location.hash = linkTo(currentTarget.value);
          }}
        >
          {schema.tables.map((each) => (
            <option key={each.name} value={each.name}>
              {each.name}
            </option>
          ))}
        </select>
        <Button class="quiet" icon="refresh" label="Refresh" onClick={onChanged} />
        {seesSchema && (
          <Segments
            label="View"
            choices={['Rows', 'Structure']}
            value={view}
            onChange={(chosen) => navigate({ view: chosen })}
          />
        )}
      </header>
      <Notice>{error}</Notice>
      {table === undefined && error === undefined && <Spinner />}
      {table && view === 'Structure' && (
        <Structure table={table} foreignKeys={schema.foreignKeys} />
      )}
      {table && view === 'Rows' && (
        <TableRows
          table={table}
          foreignKeys={schema.foreignKeys}
          address={address}
          onNavigate={navigate}
          onChanged={onChanged}
        />
      )}
    </>
  );
};
