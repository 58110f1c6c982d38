// `stockade top`: the statement statistics of the cluster.
import { Option } from '@commander-js/extra-typings';
import { integerIn } from '#base/command-line/parsers.ts';
import { CodedError } from '#base/errors.ts';
import type { ListedStatement, StatementList } from '#base/json/statement-statistics.ts';
import { formatTable } from '#base/text/table.ts';
import { jsonOption } from '#cli/options.ts';
import { type ApiClient, withClient } from './api-client.ts';
import { clientCommand } from './connection-options.ts';

const orders = ['total', 'mean', 'longest', 'writer', 'calls', 'errors', 'rows'] as const;

const measures: Readonly<Record<(typeof orders)[number], (statement: ListedStatement) => number>> =
  {
    total: ({ total_ms: ms }) => ms,
    mean: ({ total_ms: ms, calls }) => ms / Math.max(1, calls),
    longest: ({ longest_ms: ms }) => ms,
    writer: ({ writer_ms: ms }) => ms,
    calls: ({ calls }) => calls,
    errors: ({ errors }) => errors,
    rows: ({ rows }) => rows,
  };

const shownMax = 20;
const shownCharactersMax = 200;

const shorten = (text: string): string =>
  text.length > shownCharactersMax ? `${text.slice(0, shownCharactersMax)}…` : text;

const formatStatements = (statements: readonly ListedStatement[]): string => {
  if (statements.length === 0) return 'no statement has run yet\n';
  return formatTable([
    [
      'total ms',
      'mean ms',
      'longest ms',
      'writer ms',
      'calls',
      'errors',
      'rows',
      'user',
      'statement',
    ],
    ...statements.map((statement) => [
      statement.total_ms.toFixed(1),
      measures.mean(statement).toFixed(2),
      statement.longest_ms.toFixed(1),
      statement.writer_ms.toFixed(1),
      ...[statement.calls, statement.errors, statement.rows].map(String),
      statement.user,
      shorten(statement.text),
    ]),
  ]);
};

const namesOf = (members: StatementList['unanswered']): string => members.join(', ');

const reset = async (client: ApiClient, asJson: boolean): Promise<void> => {
  const text = await client.request({ method: 'DELETE', path: '/statements' });
  const { unanswered } = JSON.parse(text) as Pick<StatementList, 'unanswered'>;
  if (asJson) process.stdout.write(`${text}\n`);
  if (unanswered.length > 0) {
    throw new CodedError('unreachable', `all members were reset except ${namesOf(unanswered)}`, {
      hint: 'They did not respond. See `stockade nodes`.',
    });
  }
  if (!asJson) process.stdout.write('the statement statistics were reset\n');
};

export const topCommand = clientCommand('top')
  .description('show which statements cost the cluster the most')
  .addOption(new Option('--sort <BY>', 'the order').choices(orders).default('total' as const))
  .option(
    '--limit <N>',
    `number of statements (default: ${shownMax}, or all with --json)`,
    integerIn(1, 1e9),
  )
  .option('--reset', 'reset the statistics instead; needs the permission admin')
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade top --sort writer')
  .action((options) =>
    withClient(options, async (client) => {
      if (options.reset) return reset(client, options.json === true);
      const body = JSON.parse(await client.request({ path: '/statements' })) as StatementList;
      const measure = measures[options.sort];
      const statements = body.statements
        .toSorted((left, right) => measure(right) - measure(left))
        .slice(0, options.limit ?? (options.json ? undefined : shownMax));
      if (options.json) {
        process.stdout.write(`${JSON.stringify({ ...body, statements })}\n`);
        return;
      }
      process.stdout.write(formatStatements(statements));
      if (body.unanswered.length > 0)
        process.stdout.write(
          `\nnot included, because they did not respond: ${namesOf(body.unanswered)}\n`,
        );
    }),
  );
