// What became of each statement of a script, and its result.
import { useState } from 'preact/hooks';
import type { Result, Run } from '#console/api/script.ts';
import { ownPlanPrefix } from '#console/sql/own-queries.ts';
import { storageClassOf, textOf } from '#console/sql/values.ts';
import { Empty, Notice, Panel } from '#console/widgets/basics.tsx';
import { ExportButtons } from '#console/widgets/export.tsx';
import { Grid } from '#console/widgets/grid.tsx';
import { PlanSteps } from '#console/widgets/plan.tsx';
import { describeResult, describeRun, fateNames } from './run-summary.ts';

const titleOf = ({ sql, fate }: Result): string =>
  (fate === 'done' ? '' : `${fateNames[fate]}: `) + sql.replace(ownPlanPrefix, '').slice(0, 60);

export const RunResults = (run: Run) => {
  const [shown, setShown] = useState(run.results.length - 1);
  const result = run.results[shown];
  if (result === undefined) return null;
  const { sql, outcome, fate } = result;
  return (
    <>
      <div class="toolbar summary">
        {run.results.length > 1 && (
          <select
            aria-label="Statement"
            value={shown}
            onChange={({ currentTarget }) => setShown(currentTarget.selectedIndex)}
          >
            {run.results.map((each, at) => (
              <option key={at} value={at}>{`${at + 1}. ${titleOf(each)}`}</option>
            ))}
          </select>
        )}
        <p role="status">{describeResult(result)}</p>
        {fate === 'done' && typeof outcome !== 'string' && outcome.columns.length > 0 && (
          <ExportButtons sql={sql} outcome={outcome} />
        )}
      </div>
      <Notice tone="warn">{describeRun(run)}</Notice>
      <ResultView key={shown} {...result} />
    </>
  );
};

const ResultView = ({ sql, outcome, fate }: Result) => {
  const [opened, setOpened] = useState<number>();
  if (typeof outcome === 'string')
    return <Notice tone={fate === 'result-lost' ? 'warn' : 'bad'}>{outcome}</Notice>;
  if (fate === 'rolled-back') return <Empty icon="history" title="This write was undone" />;
  if (fate === 'unknown') return <Empty icon="alert" title="Its COMMIT has no known outcome" />;
  const { columns, rows } = outcome;
  if (columns.length === 0) return <Empty icon="check" title="Done" />;
  if (/^EXPLAIN\s+QUERY\s/i.test(sql) && rows.length > 0) {
    return (
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
      <section class="plan" aria-label="Query plan" tabIndex={0}>
        <PlanSteps sql={sql} rows={rows} />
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
