// A grid of values. It renders only the rows in view, and follows the keyboard conventions of
// https://www.w3.org/WAI/ARIA/apg/patterns/grid/.
// biome-ignore-all lint/a11y: the grid keeps the focus itself, and a table needs all of its rows
import { useId, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Rows } from '#console/api/hrana.ts';
import type { Sort } from '#console/sql/table.ts';
import { previewOf, storageClassOf, textOf } from '#console/sql/values.ts';
import { Icon } from './basics.tsx';

/** As in console.css. */
const rowPx = 32;
/** 7.5, which a browser may round up for each character. */
const characterPx = 8;
const checkboxPx = 24;
const linkPx = 24;
const spareRows = 8;
const sampleRows = 100;

type Row = Rows['rows'][number];

interface CellLink {
  readonly href: string;
  readonly label: string;
}

interface GridProps extends Rows {
  /** The number of the first row. */
  readonly firstNumber?: number;
  readonly sort?: Sort | undefined;
  /** Gives each row a checkbox. */
  readonly selection?:
    | { readonly rows: readonly Row[]; readonly onChange: (rows: readonly Row[]) => void }
    | undefined;
  readonly linkOf?: (row: Row, column: string) => CellLink | undefined;
  readonly onSort?: (column: string) => void;
  /** The column is -1 for the row's number. */
  readonly onOpen: (row: number, column: number) => void;
}

const clamp = (value: number, min: number, max: number) => Math.max(min, Math.min(value, max));

const numberLengthOf = (value: Row[number] | undefined): number =>
  typeof value === 'bigint' || typeof value === 'number' ? textOf(value).length : 0;

/**
 * Widths follow from the first rows, so that they do not change while scrolling. Numbers count in
 * all rows, because one that is cut off reads as another.
 */
const layoutOf = ({ columns, rows, linkOf }: GridProps) =>
  columns.map((name, at) => {
    const sample = rows.slice(0, sampleRows).map((row) => row[at] ?? null);
    const characters = rows.reduce(
      (longest, row) => Math.max(longest, numberLengthOf(row[at])),
      Math.max(...sample.map((value) => previewOf(value).length)),
    );
    const hasLinks = linkOf !== undefined && rows.some((row) => linkOf(row, name));
    const valuePx = clamp(characters, 6, 40) * characterPx + (hasLinks ? linkPx : 0);
    const headingPx = Math.min(name.length + 3, 40) * characterPx;
    const classes = new Set(sample.map(storageClassOf));
    const isNumeric = !classes.has('text') && (classes.has('integer') || classes.has('real'));
    return { px: Math.round(Math.max(valuePx, headingPx) + 26), isNumeric, hasLinks };
  });

/** The keyboard reaches the same link in the open row. */
const FollowLink = ({ link }: { readonly link: CellLink | undefined }) =>
  link === undefined ? null : (
    <a
      href={link.href}
      title={link.label}
      aria-label={link.label}
      tabIndex={-1}
      // Moving the cursor may scroll the link away before the click ends.
      onMouseDown={(event) => event.stopPropagation()}
    >
      <Icon name="follow" />
    </a>
  );

export const Grid = (props: GridProps) => {
  const { columns, rows, firstNumber = 1, sort, selection, linkOf, onSort, onOpen } = props;
  const id = useId();
  const scroller = useRef<HTMLDivElement>(null);
  const [topRow, setTopRow] = useState(0);
  // The row -1 is the header.
  const [cursor, setCursor] = useState({ row: 0, column: 0 });
  const row = clamp(cursor.row, -1, rows.length - 1);
  const column = clamp(cursor.column, 0, columns.length - 1);
  const layout = useMemo(() => layoutOf(props), [rows]);
  const numberPx =
    String(firstNumber + rows.length).length * characterPx + 26 + (selection ? checkboxPx : 0);
  const leftOf = (at: number): number => layout.slice(0, at).reduce((sum, { px }) => sum + px, 0);

  useLayoutEffect(() => {
    const view = scroller.current;
    if (view === null) return;
    view.scrollTop = clamp(view.scrollTop, (row + 2) * rowPx - view.clientHeight, row * rowPx);
    const leastLeft = Math.min(leftOf(column), numberPx + leftOf(column + 1) - view.clientWidth);
    view.scrollLeft = clamp(view.scrollLeft, leastLeft, leftOf(column));
    setTopRow(Math.floor(view.scrollTop / rowPx));
  }, [cursor]);

  const selected = new Set(selection?.rows);
  /** The header stands for all rows. */
  const toggle = (at: number): void => {
    if (at < 0) selection?.onChange(selected.size === rows.length ? [] : rows);
    else selection?.onChange(rows.filter((each) => selected.has(each) !== (each === rows[at])));
  };
  const checkbox = (at: number, label: string, isChecked: boolean) =>
    selection && (
      <input
        type="checkbox"
        tabIndex={-1}
        aria-label={label}
        checked={isChecked}
        indeterminate={at < 0 && !isChecked && selected.size > 0}
        onChange={() => toggle(at)}
        // The grid keeps the focus, or Space would toggle both this row and that of the cursor.
        onMouseDown={(event) => event.preventDefault()}
      />
    );

  const onKeyDown = (event: KeyboardEvent): void => {
    const page = Math.floor((scroller.current?.clientHeight ?? 0) / rowPx) - 2;
    const hasModifier = event.ctrlKey || event.metaKey;
    const move = {
      ArrowUp: { row: row - 1 },
      ArrowDown: { row: row + 1 },
      ArrowLeft: { column: column - 1 },
      ArrowRight: { column: column + 1 },
      PageUp: { row: Math.max(0, row - page) },
      PageDown: { row: row + page },
      Home: hasModifier ? { row: 0 } : { column: 0 },
      End: hasModifier ? { row: rows.length } : { column: columns.length },
    }[event.key];
    if (move !== undefined) setCursor({ row, column, ...move });
    else if (event.key === 'Enter' && row < 0) onSort?.(columns[column] ?? '');
    else if (event.key === 'Enter') onOpen(row, column);
    else if (event.key === ' ' && selection) toggle(row);
    else if (event.key === 'c' && hasModifier && row >= 0 && getSelection()?.isCollapsed !== false)
      void navigator.clipboard.writeText(textOf(rows[row]?.[column] ?? null));
    else return;
    event.preventDefault();
  };

  const first = clamp(topRow - spareRows, 0, rows.length);
  const shown = rows.slice(first, first + Math.ceil(screen.height / rowPx) + 2 * spareRows);
  const cellProps = (rowAt: number, columnAt: number) => ({
    id: `${id}-${rowAt}-${columnAt}`,
    'aria-selected': rowAt === row && columnAt === column,
    onMouseDown: () => setCursor({ row: rowAt, column: columnAt }),
  });
  const isCursorShown = row < 0 || (row >= first && row < first + shown.length);
  const direction = sort?.isDescending ? 'descending' : 'ascending';

  return (
    <div
      ref={scroller}
      class="grid"
      role="grid"
      tabIndex={0}
      aria-label="Rows"
      aria-rowcount={rows.length + 1}
      aria-activedescendant={isCursorShown ? `${id}-${row}-${column}` : undefined}
      style={{ '--columns': `${numberPx}px ${layout.map(({ px }) => `${px}px`).join(' ')} 1fr` }}
      onKeyDown={onKeyDown}
      onScroll={({ currentTarget }) => setTopRow(Math.floor(currentTarget.scrollTop / rowPx))}
    >
      <div role="row" aria-rowindex={1}>
        <div role="columnheader" class="number">
          {checkbox(-1, 'Select all rows of this page', selected.size === rows.length)}
          <span>#</span>
        </div>
        {columns.map((name, at) => (
          <div
            {...cellProps(-1, at)}
            key={at}
            role="columnheader"
            title={name}
            class={`${layout[at]?.isNumeric ? 'numeric' : ''} ${onSort ? 'sortable' : ''}`}
            aria-sort={sort?.column === name ? direction : undefined}
            onClick={() => onSort?.(name)}
          >
            {name}
            {sort?.column === name && <Icon name={sort.isDescending ? 'down' : 'up'} />}
          </div>
        ))}
      </div>
      <div
        role="rowgroup"
        style={{ height: `${rows.length * rowPx}px`, paddingTop: `${first * rowPx}px` }}
      >
        {shown.map((values, offset) => (
          <div key={first + offset} role="row" aria-rowindex={first + offset + 2}>
            <div role="rowheader" class="number">
              {checkbox(
                first + offset,
                `Select row ${firstNumber + first + offset}`,
                selected.has(values),
              )}
              <span title="Open this row" onClick={() => onOpen(first + offset, -1)}>
                {firstNumber + first + offset}
              </span>
            </div>
            {columns.map((name, at) => (
              <div
                {...cellProps(first + offset, at)}
                key={at}
                role="gridcell"
                class={`${storageClassOf(values[at] ?? null)} ${layout[at]?.isNumeric ? 'numeric' : ''} ${layout[at]?.hasLinks ? 'linked' : ''}`}
                onDblClick={() => onOpen(first + offset, at)}
              >
                {previewOf(values[at] ?? null)}
                {layout[at]?.hasLinks && <FollowLink link={linkOf?.(values, name)} />}
              </div>
            ))}
          </div>
        ))}
      </div>
    </div>
  );
};
