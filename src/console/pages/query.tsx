// The query page: an editor, and the result of each statement.

import type { EditorView } from '@codemirror/view';
import { useEffect, useRef, useState } from 'preact/hooks';
import { runOwnQuery } from '#console/api/hrana.ts';
import { type Run, runScript } from '#console/api/script.ts';
import { listedTables, may, mayReadSchema } from '#console/api/session.ts';
import { ownPlanPrefix } from '#console/sql/own-queries.ts';
import { refuseUnusedPragma } from '#console/sql/script.ts';
import { quoteName } from '#console/sql/values.ts';
import { Button, Empty, Notice, Panel, Progress } from '#console/widgets/basics.tsx';
import { Editor, type Schema } from '#console/widgets/editor.tsx';
import { useLoad } from '#console/widgets/load.ts';
import { beginWork } from '#console/widgets/work.tsx';
import { splitScript } from '#db/sql/split-sql.ts';
import { RunResults } from './run-results.tsx';

const historyEntriesMax = 50;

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
  const [refusal, setRefusal] = useState<string>();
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
    const reason = refuseUnusedPragma(statements);
    setRefusal(reason);
    if (reason !== undefined) return setRun(undefined);
    store(
      'history',
      JSON.stringify([...new Set([text, ...readHistory()])].slice(0, historyEntriesMax)),
    );
    const controller = new AbortController();
    const endWork = beginWork({
      loss: 'The SQL that is running is cancelled. What it has committed stays.',
      stop: () => controller.abort(),
    });
    const showProgress = (done: number): void =>
      setProgress(statements.length > 1 ? `${done} of ${statements.length} statements` : 'Running');
    setRunning(controller);
    showProgress(0);
    setRun(await runScript(statements, controller.signal, showProgress));
    endWork();
    setRunning(undefined);
  };

  const setText = (insert: string): void =>
    editor.current?.dispatch({ changes: { from: 0, to: editor.current.state.doc.length, insert } });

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
        <Button
          icon="plan"
          disabled={running !== undefined}
          onClick={() => void start(ownPlanPrefix)}
        >
          Plan
        </Button>
        <Button
          class="primary"
          icon="play"
          aria-disabled={running !== undefined}
          onClick={() => void start('')}
        >
          Run
        </Button>
      </header>
      <Editor
        view={editor}
        schema={schema}
        initialText={sessionStorage.getItem('draft') ?? ''}
        onChange={(text) => store('draft', text)}
        onRun={() => void start('')}
      />
      <Notice>{refusal}</Notice>
      {running && (
        <div class="empty">
          <Progress onCancel={() => running.abort()}>{progress}</Progress>
        </div>
      )}
      {!running && run && <RunResults {...run} />}
      {!running && !run && !refusal && (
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
