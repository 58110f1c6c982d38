// `stockade snapshot` and `stockade reap`: what a node does with its disk by itself, done now. Over
// the API like any client, at the node that is named.
import { jsonOption } from '#cli/cluster/options.ts';
import type { Command } from '#cli/command.ts';
import { CodedError } from '#errors.ts';
import { tableText } from '#table.ts';
import { type ApiClient, withClient } from './api-client.ts';
import { placeOptions } from './connection-options.ts';

/** Has a node make durable what it has applied; says what came of it. @throws CodedError */
export const takeSnapshot = async (client: ApiClient, trailing: number): Promise<string> => {
  const path = trailing === 0 ? '/snapshot' : `/snapshot?trailing_logs=${trailing}`;
  const { status, body } = await client.openGood({ method: 'POST', path });
  body.resume();
  const nothingNew = 204;
  return status === nothingNew
    ? 'nothing was applied since the last one\n'
    : 'what was applied is durable, and the log let go of it\n';
};

/** Has a node remove what it has no use for; its answer. @throws CodedError */
export const reap = (client: ApiClient): Promise<string> =>
  client.ask({ method: 'POST', path: '/reap' });

/** Makes what is applied durable and trims the log. */
export const snapshotCommand: Command = {
  name: 'snapshot',
  takesNoWords: true,
  summary: 'make what a node has applied durable now, and let its log go of it',
  usage: 'stockade snapshot [--trailing N] [--server PLACE] [OPTIONS]',
  example: 'stockade snapshot --trailing 1000',
  takesSettings: false,
  options: [
    {
      name: 'trailing',
      kind: 'whole',
      value: 'N',
      standard: '0',
      min: 0,
      max: 1_000_000_000,
      meaning: 'entries that stay in the log all the same',
    },
    ...placeOptions,
  ],
  run: (input) =>
    withClient(input, async (client) => {
      process.stdout.write(await takeSnapshot(client, input.whole('trailing')));
    }),
};

/** Removes what a node has no use for. */
export const reapCommand: Command = {
  name: 'reap',
  takesNoWords: true,
  summary: 'let a node remove replaced databases and write its WAL back now',
  usage: 'stockade reap [--server PLACE] [OPTIONS]',
  example: 'stockade reap --server https://10.0.0.1:4001 --ca client-ca.crt --user admin',
  takesSettings: false,
  options: placeOptions,
  run: (input) =>
    withClient(input, async (client) => {
      process.stdout.write(await reap(client));
    }),
};

// `stockade queries` and `stockade kill`: what a node has under way, and the end of one of it, over
// the API like any client.

/** As the server lists them. */
interface Running {
  readonly id: string;
  readonly user: string;
  readonly address: string;
  readonly state: string;
  readonly text: string;
  readonly statements: number;
  readonly ms: number;
}

const isRunning = (value: unknown): value is Running => {
  const one = value as Partial<Running> | null;
  return (
    typeof one?.id === 'string' &&
    typeof one.user === 'string' &&
    typeof one.address === 'string' &&
    typeof one.state === 'string' &&
    typeof one.text === 'string' &&
    typeof one.statements === 'number' &&
    typeof one.ms === 'number'
  );
};

const runningFrom = (text: string): readonly Running[] => {
  const { queries } = JSON.parse(text) as { readonly queries?: unknown };
  if (Array.isArray(queries) && queries.every(isRunning)) return queries;
  throw new CodedError('bad_request', 'this is no list of requests', {
    hint: 'Is there a Stockade of this version at this address?',
  });
};

/** Texts come from other users: what a terminal would obey is not shown to it. */
const shown = (text: string): string => text.replaceAll(/\p{Cc}/gu, ' ');

const tableOf = (running: readonly Running[]): string => {
  if (running.length === 0) return 'nothing is under way\n';
  const rows = [
    ['id', 'user', 'from', 'state', 'seconds', 'statements', 'text'],
    ...running.map(({ id, user, address, state, ms, statements, text }) => [
      ...[id, user, address, state, (ms / 1000).toFixed(1), String(statements), text].map(shown),
    ]),
  ];
  return tableText(rows);
};

/** What is under way. */
export const queriesCommand: Command = {
  name: 'queries',
  takesNoWords: true,
  summary: 'the requests for data that a node has under way, the longest first',
  usage: 'stockade queries [--json] [--server PLACE] [OPTIONS]',
  example: 'stockade queries --server https://n2.example:4001 --ca client-ca.crt --user ada',
  takesSettings: false,
  options: [jsonOption, ...placeOptions],
  run: (input) =>
    withClient(input, async (client) => {
      const text = await client.ask({ path: '/queries' });
      process.stdout.write(input.on('json') ? `${text}\n` : tableOf(runningFrom(text)));
    }),
};

const killExample = 'stockade kill 9f86d081884c-7d';

/** The end of one. */
export const killCommand: Command = {
  name: 'kill',
  summary: 'end a request for data that a node has under way, by its id',
  usage: 'stockade kill ID [--server PLACE] [OPTIONS]',
  example: killExample,
  takesSettings: false,
  options: placeOptions,
  run: (input) => {
    const [id, ...more] = input.words;
    if (id === undefined || id === '' || more.length > 0) {
      throw new CodedError('usage', 'name the one request', {
        hint: `For example: ${killExample}`,
      });
    }
    return withClient(input, async (client) => {
      await client.ask({ method: 'DELETE', path: `/queries/${encodeURIComponent(id)}` });
      process.stdout.write(`${id} is ended: nothing of it is applied\n`);
    });
  },
};
