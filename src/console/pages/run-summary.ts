// Every sentence that the query page says about the outcome of a script.
import type { Fate, Result, Run } from '#console/api/script.ts';
import { formatDuration, plural } from '#console/widgets/format.ts';

export const fateNames: Readonly<Record<Exclude<Fate, 'done'>, string>> = {
  failed: 'Failed',
  'failed-midway': 'Failed, but may have kept rows',
  cancelled: 'Cancelled',
  'rolled-back': 'Rolled back',
  unknown: 'May have been applied',
  'result-lost': 'Applied, but its result was lost',
};

const writesWith = ({ results }: Run, fate: Fate): number =>
  results.filter((result) => result.fate === fate && result.statement.kind === 'write').length;

/** Empty if the whole script has run, and nothing was undone. */
export const describeRun = (run: Run): string => {
  const { results, skipped, rollback } = run;
  const lastFate = results.at(-1)?.fate;
  const isCutShort = skipped > 0 || rollback !== undefined || lastFate !== 'done';
  const [committed, undone] = [writesWith(run, 'done'), writesWith(run, 'rolled-back')];
  return [
    lastFate === 'failed-midway' &&
      'With FAIL, a statement keeps the changes that it made before its error. Check the data before you repeat it.',
    isCutShort &&
      committed > 0 &&
      `${plural(committed, 'write')} ${committed === 1 ? 'is' : 'are'} committed.`,
    skipped > 0 && `${plural(skipped, 'later statement')} did not run.`,
    rollback && 'The transaction was rolled back.',
    rollback === 'left-open' && 'Run BEGIN and COMMIT together.',
    undone > 0 && `${plural(undone, 'write')} ${undone === 1 ? 'was' : 'were'} undone.`,
  ]
    .filter(Boolean)
    .join(' ');
};

/** SQLite counts rows only for INSERT, UPDATE and DELETE, so a DROP TABLE gets no count. */
export const describeResult = ({ statement, outcome, fate, ms }: Result): string => {
  if (fate !== 'done') return fateNames[fate];
  if (typeof outcome === 'string') return outcome;
  const { columns, rows, changes, isTruncated } = outcome;
  const changed = `${plural(changes, 'row')} changed`;
  const what = (): string => {
    if (columns.length > 0)
      return `${isTruncated ? 'Only the first ' : ''}${plural(rows.length, 'row')}`;
    if (statement.kind === 'commit') return changes > 0 ? `Committed · ${changed}` : 'Committed';
    return statement.kind === 'write' && statement.countsRows ? changed : 'Ran';
  };
  return `${what()} · ${formatDuration(ms)}`;
};
