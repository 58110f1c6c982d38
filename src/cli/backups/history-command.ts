// `stockade history`: lists the writes in a store's archive.

import { type ArchivedWrite, describeValue, writeIn } from '#backup/archive/history.ts';
import { readEntries } from '#backup/archive/segments.ts';
import { WriteFilter } from '#backup/archive/write-filter.ts';
import { selectRuns } from '#backup/restore/target.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { findLosses } from '#backup/store/damage.ts';
import type { TimelineId } from '#backup/store/object-names.ts';
import { readIdentities } from '#backup/store/open-store.ts';
import { isOutputClosed, report } from '#base/command-line/process-io.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { formatTime } from '#base/io/time-text.ts';
import { escapeForTerminal } from '#base/text/escape.ts';
import { jsonOption } from '#cli/options.ts';
import { splitRecordedError } from '#db/sql/statement-text.ts';
import type { Value } from '#protocol/command.ts';
import { archiveCommand, warnOfUntraced } from './filter-options.ts';
import { findStore, useStore } from './store-options.ts';

/** Longer values are cut, except in JSON. */
const valueCharactersMax = 200;

export const historyCommand = archiveCommand('history')
  .description('list the archived writes, with their index, time, sender and SQL')
  .addOption(jsonOption)
  .addHelpText(
    'after',
    '\nExample: stockade history --store backups.json --since 1h --text "drop table"',
  )
  .action((options) => {
    const { json } = options;
    const filter = new WriteFilter(options);
    const settings = findStore(options);
    const identities = readIdentities(settings.identityFile, systemFiles);
    const select = (write: ArchivedWrite | undefined): ArchivedWrite | readonly [] => {
      if (write === undefined) return [];
      const statements = filter.select(write);
      return statements.length > 0 ? { ...write, statements } : [];
    };
    return useStore(settings, async (store) => {
      const catalog = await readCatalog(store, options.cluster);
      const runs = selectRuns(catalog, options);
      for (const { message } of findLosses({ ...catalog, runs })) report(message);
      // The reader needs the cluster and timeline to restore, unless there is only one.
      const hasOneCluster = runs[0]?.cluster === runs.at(-1)?.cluster;
      const headingOf = ({ cluster, timeline }: TimelineId): string =>
        `${hasOneCluster ? '' : `cluster ${cluster}, `}timeline ${timeline}:\n`;
      const headings = new Set(runs.map(headingOf));
      let [shownHeading] = headings.size === 1 ? headings : [];
      for (const run of runs) {
        const { segments } = run;
        const inPeriod = segments.filter((segment) => filter.overlaps(segment));
        for await (const entries of readEntries({ store, identities }, inPeriod)) {
          if (isOutputClosed()) return;
          const writes = entries.map(writeIn).flatMap(select);
          const lines = writes.map((write) => (json ? formatJson(write, run) : formatText(write)));
          if (!json && lines.length > 0 && headingOf(run) !== shownHeading) {
            shownHeading = headingOf(run);
            lines.unshift(shownHeading);
          }
          await new Promise((resolve) => process.stdout.write(lines.join(''), resolve));
        }
      }
      warnOfUntraced(filter.untraced);
    });
  });

/** Values are SQL literals, which keep their types and all 64 bits of an integer. */
const formatJson = (
  { index, timeMs, user, requestId, statements }: ArchivedWrite,
  { cluster, timeline }: TimelineId,
) =>
  `${JSON.stringify({
    cluster,
    timeline,
    index,
    time: formatTime(timeMs),
    user,
    requestId,
    statements: statements.map(({ sql, positional, named, credentialId, clientAddress }) => ({
      token: credentialId,
      address: clientAddress,
      sql: withErrorAsComment(sql),
      values: positional.map(describeValue),
      named: Object.fromEntries(named.map(([name, value]) => [name, describeValue(value)])),
    })),
  })}\n`;

/** One line for each statement. */
const formatText = ({ index, timeMs, user, statements }: ArchivedWrite): string =>
  statements
    .map(({ sql, positional, named, credentialId, clientAddress }) => {
      const values = [
        ...positional.map(shortLiteralOf),
        ...named.map(([name, value]) => `${name}=${shortLiteralOf(value)}`),
      ];
      const columns = [index, formatTime(timeMs), user || '-'];
      if (clientAddress !== undefined) columns.push(credentialId ?? '-', clientAddress);
      columns.push(withErrorAsComment(sql).replaceAll(/\s+/g, ' ').trim());
      if (values.length > 0) columns.push(`[${values.join(', ')}]`);
      return `${escapeForTerminal(columns.join('  '))}\n`;
    })
    .join('');

/** In place of a statement that SQLite could not prepare, the log has only its error. */
const withErrorAsComment = (text: string): string => {
  const [sql, message] = splitRecordedError(text);
  return message === undefined ? sql : `${sql}-- failed: ${message.replaceAll(/\s+/g, ' ')}`;
};

const shortLiteralOf = (value: Value): string => {
  const literal = describeValue(value);
  return literal.length > valueCharactersMax
    ? `${literal.slice(0, valueCharactersMax)}...`
    : literal;
};
