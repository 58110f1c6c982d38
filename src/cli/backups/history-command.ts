// `stockade history`: lists the writes in a store's archive.

import { type ArchivedStatement, type ArchivedWrite, writeIn } from '#backup/archive/history.ts';
import { readEntries } from '#backup/archive/segments.ts';
import { selectRuns } from '#backup/restore/target.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { findLosses } from '#backup/store/damage.ts';
import type { TimelineId } from '#backup/store/object-names.ts';
import { readIdentities } from '#backup/store/open-store.ts';
import { jsonOption } from '#cli/options.ts';
import { targetCommand } from '#cli/target.ts';
import { isOutputClosed, report } from '#command-line/process-io.ts';
import { systemFiles } from '#io/file-system.ts';
import { formatTime } from '#io/time-text.ts';
import type { Value } from '#protocol/command.ts';
import { quoteString } from '#sql/names.ts';
import { escapeForTerminal } from '#text/escape.ts';
import {
  clusterOption,
  findStore,
  identityOption,
  parseMoment,
  storeOption,
  timelineOption,
  useStore,
} from './store-options.ts';

/** Longer values are cut, except in JSON. */
const valueCharactersMax = 200;

export const historyCommand = targetCommand('history')
  .description('list the archived writes, with their index, time, user and SQL')
  .addOption(storeOption)
  .option('--since <TIME>', 'only from this time, or this long ago', parseMoment)
  .option('--until <TIME>', 'only up to this time, or this long ago', parseMoment)
  .option('--user <NAME>', 'only the writes of this user')
  .option('--text <TEXT>', 'only statements whose SQL or values contain this, in any case')
  .addOption(identityOption)
  .addOption(clusterOption)
  .addOption(timelineOption)
  .addOption(jsonOption)
  .addHelpText(
    'after',
    '\nExample: stockade history --store backups.json --since 1h --text "drop table"',
  )
  .action((options) => {
    const { since = 0, until = Number.POSITIVE_INFINITY, user, text = '', json } = options;
    const settings = findStore(options);
    const identities = readIdentities(settings.identityFile, systemFiles);
    const select = (write: ArchivedWrite | undefined): ArchivedWrite | readonly [] => {
      if (write === undefined || write.timeMs < since || write.timeMs > until) return [];
      const statements = write.statements.filter((statement) => contains(statement, text));
      return write.user === (user ?? write.user) && statements.length > 0
        ? { ...write, statements }
        : [];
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
        const inPeriod = segments.filter(({ fromMs, toMs }) => toMs >= since && fromMs <= until);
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
    });
  });

const contains = ({ sql, positional, named }: ArchivedStatement, text: string): boolean =>
  text === '' ||
  [sql, ...positional, ...named.map(([, value]) => value)].some((value) =>
    searchable(typeof value === 'string' ? value : literalOf(value)).includes(searchable(text)),
  );

/** A statement is found by the text that is printed, which has no line breaks. */
const searchable = (text: string): string => text.replaceAll(/\s+/g, ' ').toLowerCase();

const literalOf = (value: Value): string => {
  if (typeof value === 'string') return quoteString(value);
  if (value instanceof Uint8Array) return `x'${Buffer.from(value).toString('hex')}'`;
  if (typeof value !== 'number') return String(value).toUpperCase();
  if (!Number.isFinite(value)) return value > 0 ? '9e999' : '-9e999';
  return /^-?\d+$/.test(String(value)) ? `${value}.0` : String(value);
};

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
    statements: statements.map(({ sql, positional, named }) => ({
      sql,
      values: positional.map(literalOf),
      named: Object.fromEntries(named.map(([name, value]) => [name, literalOf(value)])),
    })),
  })}\n`;

/** One line for each statement. */
const formatText = ({ index, timeMs, user, statements }: ArchivedWrite): string =>
  statements
    .map(({ sql, positional, named }) => {
      const values = [
        ...positional.map(shortLiteralOf),
        ...named.map(([name, value]) => `${name}=${shortLiteralOf(value)}`),
      ];
      const columns = [index, formatTime(timeMs), user || '-', sql.replaceAll(/\s+/g, ' ').trim()];
      if (values.length > 0) columns.push(`[${values.join(', ')}]`);
      return `${escapeForTerminal(columns.join('  '))}\n`;
    })
    .join('');

const shortLiteralOf = (value: Value): string => {
  const literal = literalOf(value);
  return literal.length > valueCharactersMax
    ? `${literal.slice(0, valueCharactersMax)}...`
    : literal;
};
