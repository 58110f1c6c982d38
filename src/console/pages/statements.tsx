// The statements page: which statements cost the cluster the most, and their plans.
import { useState } from 'preact/hooks';
import type { ListedStatement, StatementList } from '#base/json/statement-statistics.ts';
import { runOwnQuery, runRead } from '#console/api/hrana.ts';
import { ApiError, getJson, may, request } from '#console/api/session.ts';
import { isOwnQuery } from '#console/sql/own-queries.ts';
import { explainOf, fullScansOf, mayHidePosition, scannedTables } from '#console/sql/plan.ts';
import { quoteName } from '#console/sql/values.ts';
import {
  Button,
  Card,
  List,
  Notice,
  Page,
  Panel,
  Question,
  Segments,
  Spinner,
} from '#console/widgets/basics.tsx';
import { formatCount } from '#console/widgets/format.ts';
import { messageOf, useLoad } from '#console/widgets/load.ts';
import { PlanSteps } from '#console/widgets/plan.tsx';

const pauseMs = 5000;
const shownMax = 100;
const shownCharactersMax = 200;
const largeTableRows = 10_000;

const measures = {
  Total: ({ total_ms: ms }) => ms,
  Mean: ({ total_ms: ms, calls }) => ms / Math.max(1, calls),
  Longest: ({ longest_ms: ms }) => ms,
  Writer: ({ writer_ms: ms }) => ms,
  Calls: ({ calls }) => calls,
  Errors: ({ errors }) => errors,
  Rows: ({ rows }) => rows,
} satisfies Record<string, (statement: ListedStatement) => number>;

const orders = ['Total', 'Mean', 'Longest', 'Writer', 'Calls', 'Errors', 'Rows'] as const;

const formatMs = (ms: number): string => {
  const [amount, unit] = ms < 1000 ? [ms, 'ms'] : [ms / 1000, 's'];
  return `${amount.toLocaleString('en', { maximumFractionDigits: amount < 10 ? 2 : 0 })} ${unit}`;
};

const shorten = (text: string): string =>
  text.length > shownCharactersMax ? `${text.slice(0, shownCharactersMax)}…` : text;

export const StatementsPage = () => {
  const [order, setOrder] = useState<keyof typeof measures>('Total');
  const [opened, setOpened] = useState<string>();
  const [showsOwn, setShowsOwn] = useState(false);
  const [isAsking, setAsking] = useState(false);
  const [resets, setResets] = useState(0);
  const [failure, setFailure] = useState('');
  const { value, error } = useLoad(
    (signal) => getJson<StatementList>('/statements', signal),
    [resets],
    pauseMs,
  );
  const reset = async (): Promise<void> => {
    setAsking(false);
    try {
      const response = await request('/statements', { method: 'DELETE' });
      const { unanswered }: Pick<StatementList, 'unanswered'> = await response.json();
      setFailure(unanswered.length > 0 ? `Not reset: ${namesOf(unanswered)}.` : '');
    } catch (thrown) {
      setFailure(messageOf(thrown));
    }
    setResets(resets + 1);
  };
  const measure = measures[order];
  const statements = value?.statements ?? [];
  const own = statements.filter(({ text }) => isOwnQuery(text));
  const ownMs = own.reduce((sum, { total_ms: ms }) => sum + ms, 0);
  const sorted = statements
    .filter(({ text }) => showsOwn || !isOwnQuery(text))
    .toSorted((left, right) => measure(right) - measure(left));
  return (
    <Page title="Statements" note="Totals for the cluster, by user and statement, without values">
      <Notice>{error ?? failure}</Notice>
      {value === undefined && error === undefined && <Spinner />}
      {value !== undefined && value.unanswered.length > 0 && (
        <Notice tone="warn">
          These totals leave out members that did not respond: {namesOf(value.unanswered)}.
        </Notice>
      )}
      <div class="controls">
        <Segments label="Sort by" choices={orders} value={order} onChange={setOrder} />
        {own.length > 0 && (
          <label>
            <input type="checkbox" checked={showsOwn} onChange={() => setShowsOwn(!showsOwn)} />
            Show the console's queries ({formatMs(ownMs)})
          </label>
        )}
        {may('admin') && <Button onClick={() => setAsking(true)}>Reset…</Button>}
      </div>
      {value && (
        <Card
          title="Costliest statements"
          note={sorted.length > shownMax && `${shownMax} of ${formatCount(sorted.length)}`}
        >
          <List
            class="statements"
            items={sorted.slice(0, shownMax)}
            empty={
              own.length > 0 ? 'Only the console has run queries.' : 'No statement has run yet.'
            }
            keyOf={({ user, text }) => `${user}\n${text}`}
            columns={{
              Statement: ({ text }) => (
                <code class="wrap" title={text}>
                  {shorten(text)}
                </code>
              ),
              User: ({ user }) => (
                <span class="name" title={user}>
                  {user}
                </span>
              ),
              Total: (statement) => formatMs(statement.total_ms),
              Mean: (statement) => formatMs(measures.Mean(statement)),
              Longest: (statement) => formatMs(statement.longest_ms),
              Writer: (statement) => formatMs(statement.writer_ms),
              Calls: ({ calls }) => formatCount(calls),
              Errors: ({ errors }) => formatCount(errors),
              Rows: ({ rows }) => formatCount(rows),
              ...(may('query') && {
                Plan: ({ text }: ListedStatement) =>
                  explainOf(text) && (
                    <Button
                      class="quiet"
                      icon="plan"
                      label="Show plan"
                      onClick={() => setOpened(text)}
                    />
                  ),
              }),
            }}
          />
        </Card>
      )}
      {opened !== undefined && <PlanPanel text={opened} onClose={() => setOpened(undefined)} />}
      {isAsking && (
        <Question
          title="Reset the statistics?"
          action="Reset"
          onConfirm={() => void reset()}
          onClose={() => setAsking(false)}
        >
          <p>This discards the totals of all users on every node. The database is not changed.</p>
        </Question>
      )}
    </Page>
  );
};

const namesOf = (members: StatementList['unanswered']): string => members.join(', ');

/**
 * The plan is a query of the console's own user, so its permissions and table rules apply.
 *
 * @returns a string that says why there is none
 */
const loadPlan = async (text: string, signal: AbortSignal) => {
  const explain = explainOf(text);
  if (explain === undefined || text.endsWith('…')) return 'only its start was recorded';
  if (mayHidePosition(text))
    return 'it may group or sort by the number of a column, which was not recorded';
  const outcome = await runRead(explain.sql, signal, explain).catch((error: unknown) => {
    if (error instanceof ApiError && error.code === 'SQLITE_ERROR') return error;
    throw error;
  });
  if (outcome instanceof ApiError)
    return `SQLite cannot prepare it as it was recorded, without its values (${outcome.message})`;
  const { rows } = outcome;
  const largeTables: string[] = [];
  const steps = fullScansOf(text, rows).map(([, , , step]) => String(step));
  for (const table of scannedTables(text, steps)) {
    const probe = `SELECT 1 FROM ${quoteName(table)} LIMIT 1 OFFSET ${largeTableRows - 1}`;
    // An alias within a view names no table.
    const found = await runOwnQuery(probe, signal).catch(() => undefined);
    if (found?.rows.length === 1) largeTables.push(table);
  }
  return { rows, largeTables };
};

const PlanPanel = ({ text, onClose }: { readonly text: string; readonly onClose: () => void }) => {
  const { value: loaded, error, isLoading } = useLoad((signal) => loadPlan(text, signal), [text]);
  const value = typeof loaded === 'string' ? undefined : loaded;
  return (
    <Panel title="Plan" onClose={onClose}>
      <div class="fields">
        <code>{text}</code>
        <Notice>{error}</Notice>
        {isLoading && <Spinner />}
        {typeof loaded === 'string' && (
          <Notice tone="warn">
            This statement has no plan here: {loaded}. Use Plan on the query page, with the values.
          </Notice>
        )}
        {value?.largeTables.map((table) => (
          <Notice key={table} tone="warn">
            It scans the large table <code>{table}</code>, which has at least{' '}
            {formatCount(largeTableRows)} rows. An index on the columns that it searches or sorts by
            may help.
          </Notice>
        ))}
        {value && (
          <section class="plan" aria-label="Query plan">
            {value.rows.length === 0 && 'It searches no table.'}
            <PlanSteps sql={text} rows={value.rows} />
          </section>
        )}
        <p>The values are not recorded. With them, SQLite may choose another plan.</p>
      </div>
    </Panel>
  );
};
