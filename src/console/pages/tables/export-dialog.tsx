// Exports all matching rows of a table. It never saves only a part of them.
import { useEffect, useState } from 'preact/hooks';
import { formatBytes } from '#base/text/size.ts';
import { resultBytesMax, resultRowsMax, runOwnQuery } from '#console/api/hrana.ts';
import type { Table } from '#console/sql/table.ts';
import { quoteName, toCsv, toJson } from '#console/sql/values.ts';
import { Button, Notice, Panel, Segments, Spinner } from '#console/widgets/basics.tsx';
import { Command } from '#console/widgets/command.tsx';
import { formatCount, plural } from '#console/widgets/format.ts';
import { messageOf } from '#console/widgets/load.ts';
import { saveFile } from '#console/widgets/save-file.ts';

const encoders = { CSV: toCsv, JSON: toJson };

type Progress =
  | { readonly kind: 'idle' | 'reading' | 'too-large' }
  | { readonly kind: 'failed'; readonly message: string };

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
  const [format, setFormat] = useState<keyof typeof encoders>('CSV');
  const [progress, setProgress] = useState<Progress>({ kind: 'idle' });
  const [closing] = useState(() => new AbortController());
  useEffect(() => () => closing.abort(), []);
  const extension = format.toLowerCase();
  const isTooLarge = progress.kind === 'too-large' || (count ?? 0) > resultRowsMax;
  const limits = `${formatCount(resultRowsMax)} rows and ${formatBytes(resultBytesMax)}`;

  const save = async (): Promise<void> => {
    setProgress({ kind: 'reading' });
    try {
      const { rows, isTruncated } = await runOwnQuery(props.select, closing.signal);
      if (isTruncated) return setProgress({ kind: 'too-large' });
      const columns = table.columns.map(({ name }) => name);
      const withoutRowids = rows.map((row) => row.slice(0, columns.length));
      saveFile(`${table.name}.${extension}`, encoders[format](columns, withoutRowids));
      onClose();
    } catch (error) {
      setProgress({ kind: 'failed', message: messageOf(error) });
    }
  };

  return (
    <Panel title={`Export ${table.name}`} placement="center" onClose={onClose}>
      <div class="fields">
        <Segments label="Format" choices={['CSV', 'JSON']} value={format} onChange={setFormat} />
        {isTooLarge ? (
          <>
            <Notice tone="warn">
              The console exports at most {limits}. This command exports the whole table
              {isFiltered && ', without the filters'}:
            </Notice>
            {/* Filters can come from another site's link, so they stay out of a shell command. */}
            <Command
              words={['shell', '--mode', extension, `SELECT * FROM ${quoteName(table.name)}`]}
              output={`export.${extension}`}
            />
            <p>
              Beyond the server's limits for one result, use <code>stockade dump --tables</code>.
            </p>
          </>
        ) : (
          <p>
            Saves {isFiltered ? 'what matches the filters' : 'the whole table'}
            {count !== undefined && ` (${plural(count, 'row')})`}, in the order shown. The limit is{' '}
            {limits}.
          </p>
        )}
        {progress.kind === 'reading' && <Spinner />}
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
