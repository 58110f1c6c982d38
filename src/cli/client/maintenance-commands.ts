// `stockade snapshot`, `reap`, `queries` and `kill`: maintenance through the HTTPS API.

import * as Type from 'typebox';
import { integerIn } from '#base/command-line/parsers.ts';
import { CodedError } from '#base/errors.ts';
import { clusterOverviewBody } from '#base/json/cluster-overview.ts';
import { parseMessage } from '#base/json/schema.ts';
import { formatTable } from '#base/text/table.ts';
import { jsonOption } from '#cli/options.ts';
import { type ApiClient, withClient } from './api-client.ts';
import { clientCommand } from './connection-options.ts';

/**
 * Requests a snapshot and describes the outcome.
 *
 * @throws CodedError
 */
export const takeSnapshot = async (client: ApiClient, trailingEntries: number): Promise<string> => {
  const path = trailingEntries === 0 ? '/snapshot' : `/snapshot?trailing_logs=${trailingEntries}`;
  const { status, body } = await client.openSuccessful({ method: 'POST', path });
  body.resume();
  const noContent = 204;
  return status === noContent
    ? 'nothing was applied since the last snapshot\n'
    : 'applied entries are durable, and the log is compacted\n';
};

/**
 * Removes a node's obsolete files and returns the response body.
 *
 * @throws CodedError
 */
export const reap = (client: ApiClient): Promise<string> =>
  client.request({ method: 'POST', path: '/reap' });

const snapshotCommand = clientCommand('snapshot')
  .description('make applied entries durable and compact the Raft log')
  .option('--trailing <N>', 'number of applied entries to keep in the log', integerIn(0, 1e9), 0)
  .addHelpText('after', '\nExample: stockade snapshot --trailing 1000')
  .action((options) =>
    withClient(options, async (client) => {
      process.stdout.write(await takeSnapshot(client, options.trailing));
    }),
  );

const reapCommand = clientCommand('reap')
  .description('remove replaced databases and checkpoint the WAL')
  .addHelpText(
    'after',
    '\nExample: stockade reap --server https://10.0.0.1:4001 --ca client-ca.crt --user admin',
  )
  .action((options) =>
    withClient(options, async (client) => {
      process.stdout.write(await reap(client));
    }),
  );

/** The response to GET /queries. */
const requestList = Type.Object({
  queries: Type.Array(
    Type.Object({
      ...clusterOverviewBody.properties.queries.items.properties,
      // A newer server may have further states.
      state: Type.String(),
    }),
  ),
  // It is absent if all members have answered.
  unanswered: Type.Array(Type.String(), { default: [] }),
});

type RequestList = Type.Static<typeof requestList>;

const parseRunningRequests = (text: string): RequestList => {
  const list = parseMessage(requestList, text);
  if (list !== undefined) return list;
  throw new CodedError('bad_request', 'the response is not a list of requests', {
    hint: 'Check that this URL belongs to a Stockade node of the same version.',
  });
};

const formatRequests = (requests: RequestList['queries']): string => {
  if (requests.length === 0) return 'no requests are running\n';
  const rows = [
    ['id', 'node', 'user', 'from', 'state', 'seconds', 'statements', 'text'],
    ...requests.map(({ id, node, user, address, state, concurrent, ms, statements, text }) => [
      id,
      node,
      user,
      address,
      concurrent ? `${state} (concurrent)` : state,
      (ms / 1000).toFixed(1),
      String(statements),
      text,
    ]),
  ];
  return formatTable(rows);
};

const formatList = ({ queries, unanswered }: RequestList): string => {
  const names = unanswered.join(', ');
  const note =
    names === '' ? '' : `\nnot included, because they did not report to this node: ${names}\n`;
  return formatRequests(queries) + note;
};

const queriesCommand = clientCommand('queries')
  .description('list the running requests and the open transaction of the cluster, oldest first')
  .addOption(jsonOption)
  .addHelpText(
    'after',
    '\nExample: stockade queries --server https://n2.example:4001 --ca client-ca.crt --user ada',
  )
  .action((options) =>
    withClient(options, async (client) => {
      const text = await client.request({ path: '/queries?cluster' });
      process.stdout.write(options.json ? `${text}\n` : formatList(parseRunningRequests(text)));
    }),
  );

const killCommand = clientCommand('kill')
  .description('cancel a running request, or roll back a transaction, by its ID')
  .argument('<ID>', 'as `stockade queries` shows it')
  .addHelpText('after', '\nExample: stockade kill 9f86d081884c-7d')
  .action((id, options) =>
    withClient(options, async (client) => {
      await client.request({
        method: 'DELETE',
        path: `/queries/${encodeURIComponent(id)}?cluster`,
      });
      process.stdout.write(`${id} is cancelled; only what it had already committed stays\n`);
    }),
  );

export const maintenanceCommands = [snapshotCommand, reapCommand, queriesCommand, killCommand];
