// `stockade undo`: writes the SQL that reverses some archived writes, and keeps all others.

import { InvalidArgumentError } from '@commander-js/extra-typings';
import { describeOtherEngines } from '#backup/restore/other-engines.ts';
import type { Fill, UndoReport } from '#backup/undo/report.ts';
import type { UndoResult } from '#backup/undo/run-undo.ts';
import { integerIn, splitList } from '#base/command-line/parsers.ts';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { checkOutput, standardOutput } from '#base/io/save-output.ts';
import { formatTime } from '#base/io/time-text.ts';
import { formatTable } from '#base/text/table.ts';
import { saveFile } from '#cli/client/transfer.ts';
import { archiveCommand, warnOfUntraced } from './filter-options.ts';
import { withReplay } from './replay-job.ts';
import { findStore, useExtensionsOf } from './store-options.ts';

const addIndexes = (text: string, earlier: readonly number[] = []): readonly number[] => [
  ...earlier,
  ...splitList(text).map(integerIn(1)),
];

const addNames = (text: string, earlier: readonly string[] = []): readonly string[] => [
  ...earlier,
  ...splitList(text),
];

const fillPattern =
  /^([^=]+)=(NULL|TRUE|FALSE|[+-]?(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?|'(?:[^']|'')*'|x'(?:[\da-f]{2})*')$/i;

const addFill = (text: string, earlier: readonly Fill[] = []): readonly Fill[] => {
  const [, name, value] = fillPattern.exec(text) ?? [];
  if (name !== undefined && value !== undefined) return [...earlier, { name, value }];
  throw new InvalidArgumentError(
    `Give a literal of SQL, as in post.hidden=0 or "post.state='new'".`,
  );
};

export const undoCommand = archiveCommand('undo')
  .description('write the SQL that reverses some writes, and keeps all others')
  .argument(
    '[INDEX...]',
    'entries of stockade history; or choose them with its filters',
    addIndexes,
  )
  .requiredOption('--output <FILE>', 'the SQL file to write (- for standard output)')
  .option('--force', 'replace that file')
  .option('--except <INDEXES>', 'keep these entries (comma-separated)', addIndexes)
  .option(
    '--keep-columns <NAMES>',
    'in an update, neither compare nor restore these columns, such as updated_at (comma-separated)',
    addNames,
  )
  .option(
    '--fill <COLUMN=VALUE>',
    'what returning rows get in a column that was added since, such as post.hidden=0 (repeatable)',
    addFill,
  )
  .option('--skip-conflicts', 'leave out the rows that conflict, and what cannot be tracked')
  .option('--skip-partial', 'leave out the entries that match the filters only in part')
  .addHelpText('after', '\nExample: stockade undo 812 --store backups.json --output undo.sql')
  .action((named, options, command) => {
    const { since, until, user, token, address, text, cluster, timeline, output } = options;
    const conditions = { since, until, user, token, address, text };
    const { except = [], keepColumns: keptColumns = [] } = options;
    const choice = { indexes: named ?? [], conditions, except, keptColumns, fills: options.fill };
    // An empty variable in a script must not choose every write.
    const hasFilter = Object.values(conditions).some((value) => (value ?? '') !== '');
    const hasIndexes = choice.indexes.length > 0;
    if (hasFilter === hasIndexes)
      command.error('specify either indexes, or filters such as --token');
    checkOutput(output, { mayReplace: options.force === true });
    useExtensionsOf(options);
    const origin = { store: findStore(options), target: { cluster, timeline } };
    return withReplay(
      (job, path) => job.undo({ path, origin, choice }),
      async (result, path) => {
        showResult(result, output === standardOutput ? process.stderr : process.stdout);
        for (const text of result.replay?.report.untracked ?? [])
          inform(`${options.skipConflicts ? 'warning' : 'conflict'}: ${text}`);
        const { isLongLoad } = requireUsable(result, options);
        await saveFile(path, output);
        if (isLongLoad) inform(longLoadWarning);
        inform(`nothing is undone yet; apply the SQL with: stockade restore ${output} --force`);
      },
    );
  });

const longLoadWarning =
  'warning: this will be a long load. Other writes will wait or fail while it runs, and consumers of changes will get a gap.';

const keptColumnsWarning =
  'version counters and caches that depend on kept columns will not notice the undo';

const showResult = (
  { indexes, partial, untraced, replay }: UndoResult,
  out: NodeJS.WriteStream,
): void => {
  warnOfUntraced(untraced);
  for (const index of partial) out.write(`entry ${index} matches the filters only in part\n`);
  if (replay === undefined) return;
  const { report, index, timeMs, otherEngines } = replay;
  inform(
    `chosen entries: ${indexes.length}; the archive ends at entry ${index}, ${formatTime(timeMs)}`,
  );
  if (otherEngines.length > 0) inform(`warning: ${describeOtherEngines(otherEngines)}`);
  for (const name of report.staleIndexes)
    inform(
      `warning: the full-text index ${name} already differs from its table, so it is not checked; it may need a rebuild`,
    );
  if (report.conflictCount > 0) out.write(formatConflicts(report));
  const rows = report.tables.map(({ name, inserts, updates, deletes }) =>
    [name, inserts, updates, deletes].map(String),
  );
  if (rows.length > 0) out.write(formatTable([['TABLE', 'INSERT', 'UPDATE', 'DELETE'], ...rows]));
  for (const { table, column, rows: count } of report.kept)
    out.write(`${table}.${column}: ${count} rows keep the value of an undone write\n`);
  if (report.kept.length > 0) inform(`warning: ${keptColumnsWarning}`);
};

const formatConflicts = ({ conflicts, conflictCount }: UndoReport): string => {
  const rows = conflicts.map(({ index, table, key, reason }) => [`${index}`, table, key, reason]);
  const rest = conflictCount > rows.length ? `and ${conflictCount - rows.length} more\n` : '';
  return `${formatTable([['ENTRY', 'TABLE', 'ROW', 'CONFLICT'], ...rows])}${rest}\n`;
};

interface SkipOptions {
  readonly skipPartial?: true;
  readonly skipConflicts?: true;
  readonly keepColumns?: readonly string[];
}

const describeSuggestion = (suggested: readonly string[], kept: readonly string[]): string =>
  suggested.length === 0
    ? ''
    : `Most conflicts are in ${suggested.join(', ')}. If that only records edits, pass --keep-columns ${[...kept, ...suggested].join()}; ${keptColumnsWarning}. `;

/** @throws CodedError if the script is empty, or leaves out what the operator has not agreed to */
const requireUsable = (
  { partial, replay }: UndoResult,
  { skipPartial, skipConflicts, keepColumns = [] }: SkipOptions,
): UndoReport => {
  if (partial.length > 0 && !skipPartial) {
    throw new CodedError('safety_check', 'some entries match only in part; no file was written', {
      hint: 'An entry is undone as a whole. Name it by its index, or pass --skip-partial.',
    });
  }
  if (replay === undefined) {
    throw new CodedError('not_found', 'no archived write matches; no file was written', {
      hint: 'Try the filters with stockade history.',
    });
  }
  const { report } = replay;
  if (report.unfilledColumns.length > 0 && !skipConflicts) {
    const flags = report.unfilledColumns.map((name) => `--fill ${name}=VALUE`).join(' ');
    throw new CodedError(
      'safety_check',
      'returning rows have no value for a NOT NULL column that was added since; no file was written',
      { hint: `Pass ${flags}, with the value that the migration gave to the other rows.` },
    );
  }
  if (report.conflictCount > 0 && !skipConflicts) {
    throw new CodedError(
      'safety_check',
      'some rows conflict with later writes; no file was written',
      {
        hint: `${describeSuggestion(report.suggestedColumns, keepColumns)}Undo those writes too, or pass --skip-conflicts and correct these rows yourself.`,
      },
    );
  }
  if (report.untracked.length > 0 && !skipConflicts) {
    throw new CodedError('safety_check', 'some writes cannot be tracked; no file was written', {
      hint: 'Pass --skip-conflicts to undo the rest, and check what these conflicts name yourself.',
    });
  }
  if (report.tables.length > 0) return report;
  throw new CodedError('not_found', 'there is no row to change; no file was written', {
    hint: 'The entries changed nothing, or all their rows were skipped or their columns kept.',
  });
};
