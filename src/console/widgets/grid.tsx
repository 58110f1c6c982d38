// A grid of values. It renders only the rows in view, and follows the keyboard conventions of
// https://www.w3.org/WAI/ARIA/apg/patterns/grid/.
// biome-ignore-all lint/a11y: the grid keeps the focus itself, and a table needs all of its rows
import { useId, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Rows } from '#console/api/hrana.ts';
import type { Sort } from '#console/sql/table.ts';
import { previewOf, storageClassOf, textOf, toCsv, toJson } from '#console/sql/values.ts';
import { Button, Icon } from './basics.tsx';

/** As in console.css. */
const rowPx = 32;
const characterPx = 7.6;
const spareRows = 8;
const sampleRows = 100;

interface GridProps extends Rows {
  /** The number of the first row. */
  readonly firstNumber?: number;
  readonly sort?: Sort | undefined;
  readonly onSort?: (column: string) => void;
  readonly onOpen: (row: number, column: number) => void;
}

const clamp = (value: number, min: number, max: number) => Math.max(min, Math.min(value, max));

/** Widths follow from the first rows, so that they do not change while scrolling. */
const layoutOf = ({ columns, rows }: Rows) =>
  columns.map((name, at) => {
    const sample = rows.slice(0, sampleRows).map((row) => row[at] ?? null);
    const characters = Math.max(name.length + 3, ...sample.map((value) => previewOf(value).length));
    const classes = new Set(sample.map(storageClassOf));
    const isNumeric = !classes.has('text') && (classes.has('integer') || classes.has('real'));
    return { px: Math.round(clamp(characters, 6, 40) * characterPx + 26), isNumeric };
  });

export const Grid = ({ columns, rows, firstNumber = 1, sort, onSort, onOpen }: GridProps) => {
  const id = useId();
  const scroller = useRef<HTMLDivElement>(null);
  const [topRow, setTopRow] = useState(0);
  // The row -1 is the header.
  const [cursor, setCursor] = useState({ row: 0, column: 0 });
  const row = clamp(cursor.row, -1, rows.length - 1);
  const column = clamp(cursor.column, 0, columns.length - 1);
  const layout = useMemo(() => layoutOf({ columns, rows }), [rows]);
  const numberPx = String(firstNumber + rows.length).length * characterPx + 26;
  const leftOf = (at: number): number => layout.slice(0, at).reduce((sum, { px }) => sum + px, 0);

  useLayoutEffect(() => {
    const view = scroller.current;
    if (view === null) return;
    view.scrollTop = clamp(view.scrollTop, (row + 2) * rowPx - view.clientHeight, row * rowPx);
    const leastLeft = Math.min(leftOf(column), numberPx + leftOf(column + 1) - view.clientWidth);
    view.scrollLeft = clamp(view.scrollLeft, leastLeft, leftOf(column));
    setTopRow(Math.floor(view.scrollTop / rowPx));
  }, [cursor]);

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
          #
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
              {firstNumber + first + offset}
            </div>
            {columns.map((_, at) => (
              <div
                {...cellProps(first + offset, at)}
                key={at}
                role="gridcell"
                class={`${storageClassOf(values[at] ?? null)} ${layout[at]?.isNumeric ? 'numeric' : ''}`}
                onDblClick={() => onOpen(first + offset, at)}
              >
                {previewOf(values[at] ?? null)}
              </div>
            ))}
          </div>
        ))}
      </div>
    </div>
  );
};

const download = (name: string, text: string): void => {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([text], { type: 'application/octet-stream' }));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
};

export const ExportButtons = ({ columns, rows }: Rows) => (
  <>
    <Button
      class="quiet"
      icon="download"
      label="Export as CSV"
      onClick={() => download('result.csv', toCsv(columns, rows))}
    >
      CSV
    </Button>
    <Button
      class="quiet"
      icon="download"
      label="Export as JSON"
      onClick={() => download('result.json', toJson(columns, rows))}
    >
      JSON
    </Button>
  </>
);
