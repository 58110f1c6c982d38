// One page of a table's rows, and the actions on them.
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { queryWith } from '#console/api/hrana.ts';
import { may, mayAccess } from '#console/api/session.ts';
import { conditionsOf } from '#console/sql/filters.ts';
import type { ForeignKey } from '#console/sql/foreign-keys.ts';
import {
  countedRowsMax,
  countRows,
  countSql,
  hasDamagedText,
  isEditable,
  type Sort,
  selectSql,
  type Table,
} from '#console/sql/table.ts';
import type { Value } from '#console/sql/values.ts';
import { Button, Empty, type Message, Notice, Spinner } from '#console/widgets/basics.tsx';
import { formatCount, plural } from '#console/widgets/format.ts';
import { Grid } from '#console/widgets/grid.tsx';
import { useLoad } from '#console/widgets/load.ts';
import { linkTo, type TableAddress } from './address.ts';
import { DeleteQuestion } from './delete-question.tsx';
import { ExportDialog } from './export-dialog.tsx';
import { FilterChips, FilterForm } from './filter-form.tsx';
import { parentsOf } from './relations.ts';
import { RowPanel } from './row-panel.tsx';

const pageRows = 100;

type Row = readonly Value[];

/** Rows stay with the structure that they were read with, even if the table is altered. */
type Dialog = { readonly table: Table } & (
  | { readonly kind: 'row'; readonly row: Row | undefined; readonly column: number }
  | { readonly kind: 'delete'; readonly rows: readonly Row[] }
  | { readonly kind: 'export'; readonly select: string }
);

interface TableRowsProps {
  /** Another object after each refresh. */
  readonly table: Table;
  readonly foreignKeys: readonly ForeignKey[];
  readonly address: TableAddress;
  readonly onNavigate: (change: Partial<TableAddress>) => void;
  readonly onChanged: () => void;
}

const readPage = async ({ table, foreignKeys, address }: TableRowsProps, signal: AbortSignal) => {
  const conditions = conditionsOf(table, address.filters, foreignKeys);
  const selectOf = (withBytes: boolean) => selectSql(table, conditions, address.sort, withBytes);
  const offset = (address.page - 1) * pageRows;
  // One row more tells whether there is a next page.
  const read = (withBytes: boolean) =>
    queryWith(signal)(`${selectOf(withBytes)} LIMIT ${pageRows + 1} OFFSET ${offset}`);
  let rows = await read(false);
  if (isEditable(table) && rows.some((row) => row.some(hasDamagedText))) rows = await read(true);
  return {
    table,
    filters: address.filters,
    select: selectOf(false),
    offset,
    rows: rows.slice(0, pageRows),
    hasMore: rows.length > pageRows,
  };
};

/** Counts the matching rows, apart from the page, so that a slow count does not delay that. */
const useCount = ({ table, foreignKeys, address: { filters } }: TableRowsProps) => {
  const filtersText = JSON.stringify(filters);
  const [unboundedFor, setUnboundedFor] = useState<string>();
  const isBounded = unboundedFor !== filtersText;
  const { value, error, isLoading } = useLoad(
    async (signal) => {
      const sql = countSql(table.name, conditionsOf(table, filters, foreignKeys), isBounded);
      return (await countRows(queryWith(signal), [sql]))[0];
    },
    [table, filtersText, isBounded],
  );
  const rows = isLoading || error !== undefined ? undefined : value;
  const isPartial = isBounded && rows === countedRowsMax;
  return { rows, error, isPartial, countAll: () => setUnboundedFor(filtersText) };
};

/** A heading sorts upwards, then downwards, then not at all. */
const nextSort = (sort: Sort | undefined, column: string): Sort | undefined => {
  if (sort?.column !== column) return { column, isDescending: false };
  return sort.isDescending ? undefined : { column, isDescending: true };
};

export const TableRows = (props: TableRowsProps) => {
  const { table, foreignKeys, address, onNavigate, onChanged } = props;
  const { filters, sort } = address;
  const [dialog, setDialog] = useState<Dialog>();
  const [outcome, setOutcome] = useState<Message>();
  // These are rows and not positions, so a selection cannot pass to the rows of a later load.
  const [checked, setChecked] = useState<readonly Row[]>([]);
  const page = useLoad((signal) => readPage(props, signal), [table, address]);
  const count = useCount(props);
  const close = (): void => setDialog(undefined);
  useLayoutEffect(() => {
    close();
    setOutcome(undefined);
  }, [address]);

  // While other filters load, or after an error, the earlier rows would seem to match them.
  const isCurrent = JSON.stringify(page.value?.filters) === JSON.stringify(filters);
  const shown = isCurrent && page.error === undefined ? page.value : undefined;
  const columns = useMemo(() => shown?.table.columns.map(({ name }) => name) ?? [], [shown]);
  const selected = shown?.rows.filter((row) => checked.includes(row)) ?? [];
  const mayEdit = isEditable(table) && may('execute') && mayAccess('write', table.name);
  const linkOf = (row: Row, column: string) => {
    // A column that is in several keys, such as a tenant's ID, leads along the shortest.
    const keys = foreignKeys
      .filter(({ from }) => from.includes(column))
      .toSorted((left, right) => left.from.length - right.from.length);
    const [parent] = parentsOf(shown?.table ?? table, row, keys);
    return parent && { href: parent.href, label: `Show in ${parent.key.parent}` };
  };

  return (
    <>
      <div class="toolbar filters">
        <FilterForm
          table={table}
          onAdd={(filter) => onNavigate({ filters: [...filters, filter], page: 1 })}
        />
        <div class="toolbar last">
          <Button
            icon="download"
            disabled={shown === undefined || page.isLoading}
            onClick={() =>
              shown && setDialog({ kind: 'export', table: shown.table, select: shown.select })
            }
          >
            Export
          </Button>
          {shown && selected.length > 0 && (
            <Button
              class="danger"
              icon="trash"
              onClick={() => setDialog({ kind: 'delete', table: shown.table, rows: selected })}
            >
              Delete {plural(selected.length, 'row')}…
            </Button>
          )}
          {mayEdit && selected.length === 0 && (
            <Button
              class="primary"
              icon="plus"
              onClick={() => setDialog({ kind: 'row', table, row: undefined, column: 0 })}
            >
              Insert row
            </Button>
          )}
        </div>
        <FilterChips
          filters={filters}
          onChange={(rest) => onNavigate({ filters: rest, page: 1 })}
        />
      </div>
      {outcome && <Notice tone={outcome.tone}>{outcome.text}</Notice>}
      {page.error && (
        <Notice>
          {page.error}{' '}
          {(filters.length > 0 || sort) && <a href={linkTo(table.name)}>Show all rows</a>}
        </Notice>
      )}
      {shown === undefined && page.isLoading && <Spinner />}
      {shown?.rows.length === 0 && (
        <Empty
          icon="table"
          title={
            filters.length > 0 && shown.offset === 0
              ? 'No row matches the filters'
              : 'There are no rows here'
          }
        >
          {shown.offset > 0 && <Button onClick={() => onNavigate({ page: 1 })}>First page</Button>}
        </Empty>
      )}
      {shown && shown.rows.length > 0 && (
        <Grid
          key={shown.offset}
          columns={columns}
          rows={shown.rows}
          firstNumber={shown.offset + 1}
          sort={sort}
          selection={mayEdit ? { rows: selected, onChange: setChecked } : undefined}
          linkOf={linkOf}
          onSort={(column) => onNavigate({ sort: nextSort(sort, column), page: 1 })}
          onOpen={(row, column) =>
            setDialog({ kind: 'row', table: shown.table, row: shown.rows[row], column })
          }
        />
      )}
      {shown && (
        <footer class="toolbar summary" aria-busy={page.isLoading}>
          <p role="status" title={count.error}>
            {shown.rows.length > 0 && describeRange(shown.offset, shown.rows.length, count)}
          </p>
          {count.isPartial && <Button onClick={count.countAll}>Count all</Button>}
          <small>Click a row's number to {mayEdit ? 'edit' : 'open'} it</small>
          <Button
            icon="left"
            label="Previous page"
            isRepeatable
            disabled={address.page === 1}
            onClick={() => onNavigate({ page: address.page - 1 })}
          />
          <Button
            icon="right"
            label="Next page"
            isRepeatable
            disabled={!shown.hasMore}
            onClick={() => onNavigate({ page: address.page + 1 })}
          />
        </footer>
      )}
      {dialog?.kind === 'row' && (
        <RowPanel
          table={dialog.table}
          foreignKeys={foreignKeys}
          row={dialog.row}
          focusedColumn={dialog.column}
          mayEdit={mayEdit}
          onDelete={(row) => setDialog({ kind: 'delete', table: dialog.table, rows: [row] })}
          onChanged={() => {
            setOutcome(undefined);
            onChanged();
          }}
          onClose={close}
        />
      )}
      {dialog?.kind === 'delete' && (
        <DeleteQuestion
          table={dialog.table}
          rows={dialog.rows}
          onDone={(message) => {
            close();
            setChecked([]);
            setOutcome(message);
            onChanged();
          }}
          onClose={close}
        />
      )}
      {dialog?.kind === 'export' && (
        <ExportDialog
          table={dialog.table}
          select={dialog.select}
          isFiltered={filters.length > 0}
          count={count.rows}
          onClose={close}
        />
      )}
    </>
  );
};

const describeRange = (offset: number, length: number, count: ReturnType<typeof useCount>) => {
  const range =
    length === 1
      ? `Row ${formatCount(offset + 1)}`
      : `Rows ${formatCount(offset + 1)}–${formatCount(offset + length)}`;
  if (count.rows === undefined)
    return `${range} · ${count.error ? 'counting failed' : 'counting…'}`;
  return `${range} of ${formatCount(count.rows)}${count.isPartial ? '+' : ''}`;
};
