// The query page: an editor, and the result of each statement.

import type { EditorView } from '@codemirror/view';
import { useEffect, useRef, useState } from 'preact/hooks';
import { ClientStream, type Outcome, runOwnQuery } from '#console/api/hrana.ts';
import { listedTables, may, mayReadSchema } from '#console/api/session.ts';
import { quoteName, storageClassOf, textOf } from '#console/sql/values.ts';
import { Button, Empty, Notice, Panel, Spinner } from '#console/widgets/basics.tsx';
import { Editor, type Schema } from '#console/widgets/editor.tsx';
import { formatDuration, plural } from '#console/widgets/format.ts';
import { ExportButtons, Grid } from '#console/widgets/grid.tsx';
import { messageOf, useLoad } from '#console/widgets/load.ts';
import { PlanSteps } from '#console/widgets/plan.tsx';
import { splitScript } from '#db/sql/split-sql.ts';

interface Result {
  readonly sql: string;
  readonly ms: number;
  /** A string is an error. */
  readonly outcome: Outcome | string;
}

interface Run {
  readonly results: readonly Result[];
  readonly warning: string;
}

const historyEntriesMax = 50;
const planPrefix = 'EXPLAIN QUERY PLAN ';

const readSchema = async (signal: AbortSignal): Promise<Schema> => {
  const listed = listedTables();
  if (listed !== undefined && !mayReadSchema())
    return Object.fromEntries(listed.map((name) => [name, []]));
  // The columns of a view or a virtual table may be unreadable, which would fail the whole query.
  const { rows } = await runOwnQuery(
    `SELECT l.name, (SELECT json_group_array(name) FROM pragma_table_info(iif(l.type = 'table', l.name, '')))
    FROM pragma_table_list l WHERE schema = 'main' AND type <> 'shadow'
      AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_stockade_*' ORDER BY 1`,
    signal,
  );
  return Object.fromEntries(rows.map(([name, columns]) => [name, JSON.parse(String(columns))]));
};

/** Runs the statements in order, until one fails. */
const runScript = async (
  statements: readonly string[],
  signal: AbortSignal,
  onProgress: (done: number) => void,
): Promise<Run> => {
  const stream = new ClientStream();
  const results: Result[] = [];
  for (const sql of statements) {
    const startMs = performance.now();
    const outcome = await stream
      .run(sql, signal)
      .catch((error: unknown) =>
        signal.aborted
          ? 'Cancelled. A write that had already started may still be applied.'
          : messageOf(error),
      );
    onProgress(results.push({ sql, outcome, ms: performance.now() - startMs }));
    if (typeof outcome === 'string' || outcome.isTruncated) break;
  }
  const skipped = statements.length - results.length;
  const warnings = [
    skipped > 0 && `${plural(skipped, 'later statement')} did not run.`,
    (await stream.close()) && 'The transaction was rolled back. Run BEGIN and COMMIT together.',
  ];
  return { results, warning: warnings.filter(Boolean).join(' ') };
};

/** The tab's storage may be full. */
const store = (key: string, text: string): void => {
  try {
    sessionStorage.setItem(key, text);
  } catch {
    sessionStorage.removeItem(key);
  }
};

const readHistory = (): readonly string[] => JSON.parse(sessionStorage.getItem('history') ?? '[]');

export const QueryPage = () => {
  const editor = useRef<EditorView | null>(null);
  const [running, setRunning] = useState<AbortController>();
  const [progress, setProgress] = useState('');
  const [run, setRun] = useState<Run>();
  const [shown, setShown] = useState(0);
  const [isHistoryOpen, setHistoryOpen] = useState(false);
  const schema = useLoad(readSchema, [run]).value;
  useEffect(() => () => running?.abort(), [running]);

  /** Runs the selection, or else the whole text. */
  const start = async (prefix: string): Promise<void> => {
    if (editor.current === null || running !== undefined) return;
    const { state } = editor.current;
    const { from, to, empty } = state.selection.main;
    const text = empty ? state.doc.toString() : state.sliceDoc(from, to);
    const statements = splitScript(text).map((statement) => prefix + statement.text);
    if (statements.length === 0) return editor.current.focus();
    store(
      'history',
      JSON.stringify([...new Set([text, ...readHistory()])].slice(0, historyEntriesMax)),
    );
    const controller = new AbortController();
    setRunning(controller);
    setProgress('');
    const finished = await runScript(statements, controller.signal, (done) =>
      setProgress(statements.length > 1 ? `${done} of ${statements.length} statements` : ''),
    );
    setRun(finished);
    setShown(finished.results.length - 1);
    setRunning(undefined);
  };

  const setText = (insert: string): void =>
    editor.current?.dispatch({ changes: { from: 0, to: editor.current.state.doc.length, insert } });

  const result = run?.results[shown];
  const [firstTable] = Object.keys(schema ?? {});
  const example =
    firstTable === undefined
      ? "CREATE TABLE note (id INTEGER PRIMARY KEY, text TEXT);\nINSERT INTO note (text) VALUES ('Hello');\nSELECT * FROM note;"
      : `SELECT * FROM ${quoteName(firstTable)} LIMIT 100;`;
  return (
    <div class="workspace">
      <header class="toolbar">
        <h1>Query</h1>
        <Button class="quiet" icon="history" onClick={() => setHistoryOpen(true)}>
          History
        </Button>
        <Button icon="plan" disabled={running !== undefined} onClick={() => void start(planPrefix)}>
          Plan
        </Button>
        <Button
          class="primary"
          icon={running ? 'stop' : 'play'}
          onClick={() => (running ? running.abort() : void start(''))}
        >
          {running ? 'Cancel' : 'Run'}
        </Button>
      </header>
      <Editor
        view={editor}
        schema={schema}
        initialText={sessionStorage.getItem('draft') ?? ''}
        onChange={(text) => store('draft', text)}
        onRun={() => void start('')}
      />
      {running && (
        <div class="empty">
          <Spinner />
          {progress}
        </div>
      )}
      {!running && run && result && (
        <>
          <div class="toolbar summary">
            {run.results.length > 1 && (
              <select
                aria-label="Statement"
                value={shown}
                onChange={({ currentTarget }) => setShown(currentTarget.selectedIndex)}
              >
                {run.results.map(({ sql }, at) => (
                  <option key={at} value={at}>{`${at + 1}. ${sql.slice(0, 60)}`}</option>
                ))}
              </select>
            )}
            <p role="status">{summaryOf(result)}</p>
            {typeof result.outcome !== 'string' && result.outcome.columns.length > 0 && (
              <ExportButtons {...result.outcome} />
            )}
          </div>
          <Notice tone="warn">{run.warning}</Notice>
          <ResultView key={shown} {...result} />
        </>
      )}
      {!running && !run && (
        <Empty icon="query" title="Run a query">
          <p>
            <kbd>{navigator.userAgent.includes('Mac') ? '⌘' : 'Ctrl'}</kbd> <kbd>Enter</kbd> runs
            the selection, or all statements.
          </p>
          {schema && (firstTable !== undefined || may('execute')) && (
            <Button onClick={() => setText(example)}>Insert an example</Button>
          )}
        </Empty>
      )}
      {isHistoryOpen && (
        <Panel title="History" onClose={() => setHistoryOpen(false)}>
          <div class="fields history">
            {readHistory().map((text) => (
              <Button
                key={text}
                onClick={() => {
                  setText(text);
                  setHistoryOpen(false);
                }}
              >
                <code>{text.slice(0, 400)}</code>
              </Button>
            ))}
            <p>Statements that you run are kept here until you log out.</p>
          </div>
        </Panel>
      )}
    </div>
  );
};

const summaryOf = ({ outcome, ms }: Result): string => {
  if (typeof outcome === 'string') return 'Failed';
  const { columns, rows, changes, isTruncated } = outcome;
  const what =
    columns.length === 0 ? `${plural(changes, 'row')} changed` : plural(rows.length, 'row');
  return `${isTruncated ? 'Only the first ' : ''}${what} · ${formatDuration(ms)}`;
};

const ResultView = ({ sql, outcome }: Result) => {
  const [opened, setOpened] = useState<number>();
  if (typeof outcome === 'string') return <Notice>{outcome}</Notice>;
  const { columns, rows } = outcome;
  if (columns.length === 0) return <Empty icon="check" title="Done" />;
  if (/^EXPLAIN\s+QUERY\s/i.test(sql) && rows.length > 0) {
    return (
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
      <section class="plan" aria-label="Query plan" tabIndex={0}>
        <PlanSteps rows={rows} parent={0n} />
      </section>
    );
  }
  return (
    <>
      <Grid columns={columns} rows={rows} onOpen={setOpened} />
      {opened !== undefined && (
        <Panel title={`Row ${opened + 1}`} onClose={() => setOpened(undefined)}>
          <div class="fields">
            {rows[opened]?.map((value, at) => (
              <label key={at}>
                <span>
                  {columns[at]} <small>{storageClassOf(value)}</small>
                </span>
                <textarea readOnly rows={1} value={textOf(value)} />
              </label>
            ))}
          </div>
        </Panel>
      )}
    </>
  );
};
