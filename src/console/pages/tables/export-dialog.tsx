// Exports all matching rows of a table. It never saves only a part of them.
import { useEffect, useState } from 'preact/hooks';
import { resultRowsMax, runOwnQuery } from '#console/api/hrana.ts';
import type { Table } from '#console/sql/table.ts';
import { quoteName } from '#console/sql/values.ts';
import { Button, Notice, Panel, Segments, Spinner } from '#console/widgets/basics.tsx';
import {
  ExportCommand,
  type ExportFormat,
  exportFormats,
  exportLimits,
  formatsNote,
  saveExport,
} from '#console/widgets/export.tsx';
import { plural } from '#console/widgets/format.ts';
import { messageOf } from '#console/widgets/load.ts';
import { useWork } from '#console/widgets/work.tsx';

type Progress =
  | { readonly kind: 'idle' | 'reading' | 'too-large' }
  | { readonly kind: 'failed' | 'inexact'; readonly message: string };

export const ExportDialog = (props: {
  readonly table: Table;
  /** From `selectSql`. */
  readonly select: string;
  readonly isFiltered: boolean;
  /** Of the matching rows, if it is known. */
  readonly count: number | undefined;
  readonly onClose: () => void;
}) => {
  const { table, count, isFiltered, onClose } = props;
  const [format, setFormat] = useState<ExportFormat>('CSV');
  const [progress, setProgress] = useState<Progress>({ kind: 'idle' });
  const [closing] = useState(() => new AbortController());
  useEffect(() => () => closing.abort(), []);
  useWork(progress.kind === 'reading' && 'The export is cancelled.');
  const isTooLarge = progress.kind === 'too-large' || (count ?? 0) > resultRowsMax;

  const save = async (): Promise<void> => {
    setProgress({ kind: 'reading' });
    try {
      const { rows, isTruncated } = await runOwnQuery(props.select, closing.signal);
      if (isTruncated) return setProgress({ kind: 'too-large' });
      const columns = table.columns.map(({ name }) => name);
      const withoutRowids = rows.map((row) => row.slice(0, columns.length));
      const message = saveExport(table.name, format, { columns, rows: withoutRowids });
      if (message === undefined) onClose();
      else setProgress({ kind: 'inexact', message });
    } catch (error) {
      setProgress({ kind: 'failed', message: messageOf(error) });
    }
  };

  return (
    <Panel title={`Export ${table.name}`} placement="center" onClose={onClose}>
      <div class="fields">
        <Segments label="Format" choices={exportFormats} value={format} onChange={setFormat} />
        {isTooLarge ? (
          // Filters can come from another site's link, so they stay out of a shell command.
          <ExportCommand
            format={format}
            select={`SELECT * FROM ${quoteName(table.name)}`}
            subject={`the whole table${isFiltered ? ', without the filters' : ''}`}
          />
        ) : (
          <p>
            Saves {isFiltered ? 'what matches the filters' : 'the whole table'}
            {count !== undefined && ` (${plural(count, 'row')})`}, in the order shown. The limit is{' '}
            {exportLimits}. {formatsNote}
          </p>
        )}
        {progress.kind === 'reading' && <Spinner />}
        {progress.kind === 'inexact' && <Notice tone="warn">{progress.message}</Notice>}
        {progress.kind === 'failed' && <Notice>{progress.message}</Notice>}
      </div>
      {!isTooLarge && (
        <footer>
          <Button onClick={onClose}>Cancel</Button>
          <Button
            class="primary"
            icon="download"
            disabled={progress.kind === 'reading'}
            onClick={() => void save()}
          >
            Download
          </Button>
        </footer>
      )}
    </Panel>
  );
};
