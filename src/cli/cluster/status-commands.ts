// `stockade status`, `nodes` and `ready`: the local node's view of itself and of the cluster.

import { unescaped } from '#base/command-line/escaped-output.ts';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { noLeaderHint } from '#base/command-line/hints.ts';
import { isOutputClosed, listenForStop } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { withTimeout } from '#base/io/timers.ts';
import { escapeForTerminal } from '#base/text/escape.ts';
import { formatBytes } from '#base/text/size.ts';
import { formatTable } from '#base/text/table.ts';
import { jsonOption } from '#cli/options.ts';
import { targetCommand, withTargetNode } from '#cli/target.ts';
import type { AdminMember, AdminStatus } from '#protocol/admin-rpc.ts';
import type { AdminClient } from './admin-client.ts';
import { reportedAlarms } from './reported-alarms.ts';

const watchIntervalMs = 1000;
/** ANSI escape sequences for redrawing the screen. */
const cursorHome = '\u001b[H';
const clearScreen = '\u001b[2J';
const clearBelow = '\u001b[J';

/** A command that prints the status once, or repeatedly with --watch. */
const statusView = (
  name: string,
  read: (node: AdminClient['node']) => Promise<AdminStatus>,
  toText: (status: AdminStatus) => string,
  toJson: (status: AdminStatus) => unknown,
) =>
  targetCommand(name)
    .addOption(jsonOption)
    .option('--watch', 'refresh every second until Ctrl-C')
    .action(async (options) => {
      const render = async (): Promise<string> => {
        const status = await withTargetNode(options, read);
        return options.json ? `${JSON.stringify(toJson(status))}\n` : toText(status);
      };
      if (options.watch) await watch(render, options.json === true);
      else process.stdout.write(await render());
    });

/** Runs until Ctrl-C or until standard output is closed, even if the node restarts. */
const watch = async (render: () => Promise<string>, isJson: boolean): Promise<void> => {
  const stop = listenForStop();
  const redraws = process.stdout.isTTY && !isJson;
  const control = (sequence: string): void => {
    if (redraws) unescaped(process.stdout).write(sequence);
  };
  control(clearScreen);
  while (!stop.isRequested() && !isOutputClosed()) {
    const text = await render().catch((error: unknown) => {
      if (!(error instanceof CodedError) || error.code !== 'unreachable') throw error;
      return isJson ? '' : `${error.message}; waiting for it\n`;
    });
    control(cursorHome);
    process.stdout.write(text);
    control(clearBelow);
    if (!redraws && !isJson) process.stdout.write('\n');
    await withTimeout(stop.requested, watchIntervalMs, undefined);
  }
};

const headings = ['NAME', 'ROLE', 'STATE', 'BEHIND', 'PEER', 'API'] as const;

const formatState = ({ name, up, denied, silentMs }: AdminMember, leader: string): string => {
  if (denied === true) return 'denied';
  if (name === leader) return 'leader';
  if (up) return 'up';
  return silentMs === undefined ? 'down' : `down for ${formatDuration(silentMs)}`;
};

const formatDuration = (ms: number): string => {
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds}s`;
  const minutes = Math.round(seconds / 60);
  return minutes < 120 ? `${minutes}m` : `${Math.round(minutes / 60)}h`;
};

/** Of a member that is down, the leader still knows which entries its log lacks. */
const formatLag = ({ lagEntries, entriesBehind, applyingSeconds }: AdminMember): string => {
  const entries = lagEntries ?? entriesBehind;
  if (entries === undefined) return '-';
  if (entries === 0 || applyingSeconds === undefined) return String(entries);
  return `${entries} (applying for ${formatDuration(1000 * applyingSeconds)})`;
};

/** The member table. Without asking the members, only the leader knows their lag. */
const formatNodes = ({ members, leader }: AdminStatus): string =>
  formatTable([
    headings,
    ...members.map((member) => [
      member.name,
      member.role,
      formatState(member, leader),
      formatLag(member),
      member.peerAddress,
      member.apiUrl,
    ]),
  ]);

/** Other members wrote their alarms, so each is kept to one line. */
const formatCluster = (status: AdminStatus): string => {
  const { members } = status;
  const notes = reportedAlarms(members).map(
    ({ node, text, advice }) => `ALARM on ${node}: ${escapeForTerminal(text)}\n  ${advice}\n`,
  );
  const missing = members.filter(({ answered }) => answered === false).map(({ name }) => name);
  const isReplica = members.some(
    ({ name, role }) => name === status.name && role === 'read-replica',
  );
  const reason = isReplica ? 'this is a read replica' : 'they did not respond';
  if (missing.length > 0)
    notes.push(`alarms not known, because ${reason}: ${missing.join(', ')}\n`);
  if (status.leader === '') notes.push(`${noLeaderHint}\n`);
  return formatNodes(status) + (notes.length === 0 ? '' : `\n${notes.join('')}`);
};

const formatStatus = (status: AdminStatus): string => {
  const { name, role, voter, ready, leader, appliedIndex, commitIndex, archive, disk } = status;
  const lag = commitIndex - appliedIndex;
  const rows: readonly (readonly [string, string])[] = [
    ['node', `${name}: ${role}, ${voter ? 'votes' : 'does not vote'}, ${formatReadiness(ready)}`],
    ['leader', leader === '' ? 'none' : `${leader} in term ${status.term}`],
    ['applied', `${appliedIndex}${lag > 0 ? `, ${lag} behind` : ''}`],
    ...(archive === undefined ? [] : [['archived', formatArchive(archive)] as const]),
    ['disk', formatDisk(disk)],
    ['cluster', status.cluster],
    ['version', status.version],
    ...reportedAlarms([status]).flatMap(
      ({ text, advice }) =>
        [
          ['ALARM', text],
          ['', advice],
        ] as const,
    ),
  ];
  const note = leader === '' ? `\n${noLeaderHint}\n` : '';
  return `${formatTable(rows)}\n${formatNodes(status)}${note}`;
};

const formatArchive = ({
  archivedIndex,
  lagSeconds,
}: NonNullable<AdminStatus['archive']>): string =>
  lagSeconds === null
    ? 'unknown: the leader has not reported'
    : `${archivedIndex}, lag ${lagSeconds.toFixed(1)}s`;

const formatDisk = (disk: AdminStatus['disk']): string => {
  const { freeBytes, totalBytes, refusalBytes, databaseBytes } = disk;
  const database = databaseBytes === undefined ? '' : `; database ${formatBytes(databaseBytes)}`;
  return `${formatBytes(freeBytes)} of ${formatBytes(totalBytes)} free, writes need ${formatBytes(refusalBytes)}${database}`;
};

const formatReadiness = (ready: boolean): string => (ready ? 'ready' : 'not ready');

const statusCommand = statusView(
  'status',
  (node) => node.status(),
  formatStatus,
  (status) => status,
)
  .description('show the status of the local node and its cluster')
  .addHelpText('after', '\nExample: stockade status --watch');

const nodesCommand = statusView(
  'nodes',
  (node) => node.status('cluster'),
  formatCluster,
  ({ members, leader }) => members.map((member) => ({ ...member, leader: member.name === leader })),
)
  .description('list the members with their roles and states')
  .addHelpText('after', '\nExample: stockade nodes --json');

const readyCommand = targetCommand('ready')
  .description('exit with code 0 if the local node is ready')
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade ready && echo serving')
  .action(async ({ json, ...target }) => {
    const { name, ready, leader, alarms, notReadyReason } = await withTargetNode(target, (node) =>
      node.status(),
    );
    if (json) process.stdout.write(`${JSON.stringify({ name, ready, leader })}\n`);
    else if (ready) process.stdout.write(`${name} is ready\n`);
    else {
      const reason = notReadyReason === undefined ? '' : `: ${notReadyReason}`;
      throw new CodedError('not_ready', `${name} is not ready${reason}`, {
        hint: alarms?.[0] ?? (leader === '' ? noLeaderHint : 'See stockade status.'),
      });
    }
    if (!ready) process.exitCode = exitCodes.unreachable;
  });

export const statusCommands = [statusCommand, nodesCommand, readyCommand];
