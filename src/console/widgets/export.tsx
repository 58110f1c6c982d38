// What the exports of a table and of a result share. Neither saves only a part of its rows.
import { useState } from 'preact/hooks';
import { formatBytes } from '#base/text/size.ts';
import { type Outcome, resultBytesMax, resultRowsMax } from '#console/api/hrana.ts';
import { onOneLine } from '#console/sql/script.ts';
import { hasDamagedText } from '#console/sql/table.ts';
import { toCsv, toJson } from '#console/sql/values.ts';
import { Button, Notice, Panel } from './basics.tsx';
import { Command } from './command.tsx';
import { formatCount, plural } from './format.ts';
import { saveFile } from './save-file.ts';

export const exportFormats = ['CSV', 'JSON'] as const;
export type ExportFormat = (typeof exportFormats)[number];

const encoders = { CSV: toCsv, JSON: toJson };

export const exportLimits = `${formatCount(resultRowsMax)} rows and ${formatBytes(resultBytesMax)}`;

export const formatsNote =
  'CSV is for spreadsheets: text that would be a formula gets an apostrophe in front. JSON is the exact export of all text that is UTF-8.';

/** Returns a warning if the file may differ from the database. */
export const saveExport = (
  name: string,
  format: ExportFormat,
  { columns, rows }: Pick<Outcome, 'columns' | 'rows'>,
): string | undefined => {
  saveFile(`${name}.${format.toLowerCase()}`, encoders[format](columns, rows));
  const damaged = rows.filter((row) => row.some(hasDamagedText)).length;
  if (damaged === 0) return undefined;
  return `The file may not be exact. It has \ufffd in ${plural(damaged, 'row')}, which can stand for bytes that are not UTF-8. To export the bytes, select CAST(column AS BLOB).`;
};

/** For rows that exceed the limits. */
export const ExportCommand = (props: {
  readonly format: ExportFormat;
  readonly select: string;
  /** What `select` returns. */
  readonly subject: string;
}) => {
  const extension = props.format.toLowerCase();
  return (
    <>
      <Notice tone="warn">
        The console exports at most {exportLimits}. This command exports {props.subject}:
      </Notice>
      <Command
        words={['shell', '--mode', extension, props.select]}
        output={`export.${extension}`}
      />
      <p>
        Beyond the server's limits for one result, use <code>stockade dump --tables</code>.
      </p>
    </>
  );
};

export const ExportButtons = (props: { readonly sql: string; readonly outcome: Outcome }) => {
  const { sql, outcome } = props;
  const [tooLargeFor, setTooLargeFor] = useState<ExportFormat>();
  const [warning, setWarning] = useState<string>();
  const save = (format: ExportFormat): void =>
    outcome.isTruncated
      ? setTooLargeFor(format)
      : setWarning(saveExport('result', format, outcome));
  return (
    <>
      {exportFormats.map((format) => (
        <Button
          key={format}
          class="quiet"
          icon="download"
          label={`Export as ${format}`}
          title={formatsNote}
          onClick={() => save(format)}
        >
          {format}
        </Button>
      ))}
      {warning && (
        <Panel title="Export" placement="center" onClose={() => setWarning(undefined)}>
          <div class="fields">
            <Notice tone="warn">{warning}</Notice>
          </div>
        </Panel>
      )}
      {tooLargeFor && (
        <Panel title="Export" placement="center" onClose={() => setTooLargeFor(undefined)}>
          <div class="fields">
            <ExportCommand format={tooLargeFor} select={onOneLine(sql)} subject="all rows" />
          </div>
        </Panel>
      )}
    </>
  );
};
