// `stockade status`, `nodes` and `ready`: the local node's view of itself and of the cluster.
import { type Command, type CommandInput, jsonOption } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { isOutputClosed, listenForStop, type StopRequest } from '#cli/process-io.ts';
import { CodedError } from '#errors.ts';
import { type AdminMember, type AdminStatus, adminStatus } from '#ipc/admin-rpc.ts';
import { formatTable } from '#text/table.ts';
import { requestLocalNode } from './admin-client.ts';
import { dataOption, watchOption } from './options.ts';

const watchIntervalMs = 1000;
/** ANSI escape sequences for redrawing the screen. */
const cursorHome = '\u001b[H';
const clearScreen = '\u001b[2J';
const clearBelow = '\u001b[J';

interface StatusFormat {
  readonly text: (status: AdminStatus) => string;
  readonly json: (status: AdminStatus) => unknown;
}

const createRunner =
  (format: StatusFormat) =>
  async (input: CommandInput): Promise<number> => {
    if (input.flag('watch')) return watch(input, format);
    process.stdout.write(
      render(await requestLocalNode(input, adminStatus, undefined), input, format),
    );
    return exitCodes.done;
  };

const render = (status: AdminStatus, input: CommandInput, { text, json }: StatusFormat): string =>
  input.flag('json') ? `${JSON.stringify(json(status))}\n` : text(status);

/** Runs until Ctrl-C or until standard output is closed, even if the node restarts. */
const watch = async (input: CommandInput, format: StatusFormat): Promise<number> => {
  const stop = listenForStop();
  const redraws = process.stdout.isTTY && !input.flag('json');
  if (redraws) process.stdout.write(clearScreen);
  while (!stop.isRequested() && !isOutputClosed()) {
    const text = await fetchAndRender(input, format);
    process.stdout.write(redraws ? `${cursorHome}${text}${clearBelow}` : text);
    if (!redraws && !input.flag('json')) process.stdout.write('\n');
    await waitForRefresh(stop);
  }
  return exitCodes.done;
};

const fetchAndRender = async (input: CommandInput, format: StatusFormat): Promise<string> => {
  try {
    return render(await requestLocalNode(input, adminStatus, undefined), input, format);
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'unreachable') throw error;
    return input.flag('json') ? '' : `${error.message}; waiting for it\n`;
  }
};

const waitForRefresh = async (stop: StopRequest): Promise<void> => {
  let timer: NodeJS.Timeout | undefined;
  const pause = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, watchIntervalMs);
  });
  await Promise.race([pause, stop.requested]);
  clearTimeout(timer);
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

/** The member table. Only the leader knows the replication lag. */
const formatNodes = ({ members, leader }: AdminStatus): string =>
  formatTable([
    headings,
    ...members.map((member) => [
      member.name,
      member.role,
      formatState(member, leader),
      member.name === leader ? '0' : String(member.entriesBehind ?? '-'),
      member.peerAddress,
      member.apiUrl,
    ]),
  ]);

const formatStatus = (status: AdminStatus): string => {
  const { name, role, voter, ready, leader, appliedIndex, commitIndex } = status;
  const lag = commitIndex - appliedIndex;
  const rows: readonly (readonly [string, string])[] = [
    ['node', `${name}: ${role}, ${voter ? 'votes' : 'does not vote'}, ${formatReadiness(ready)}`],
    ['leader', leader === '' ? 'none' : `${leader} in term ${status.term}`],
    ['applied', `${appliedIndex}${lag > 0 ? `, ${lag} behind` : ''}`],
    ['cluster', status.cluster],
    ['version', status.version],
    ...(status.alarms ?? []).map((alarm) => ['ALARM', alarm] as const),
  ];
  return `${formatTable(rows)}\n${formatNodes(status)}`;
};

const formatReadiness = (ready: boolean): string => (ready ? 'ready' : 'not ready');

const options = [jsonOption, watchOption, dataOption];

export const statusCommand: Command = {
  name: 'status',
  takesNoArguments: true,
  summary: 'show the status of the local node and its cluster',
  usage: 'stockade status [--watch] [--json] [--data DIR]',
  example: 'stockade status --watch',
  takesSettings: false,
  options,
  run: createRunner({ text: formatStatus, json: (status) => status }),
};

export const nodesCommand: Command = {
  name: 'nodes',
  takesNoArguments: true,
  summary: 'list the members with their roles and states',
  usage: 'stockade nodes [--watch] [--json] [--data DIR]',
  example: 'stockade nodes --json',
  takesSettings: false,
  options,
  run: createRunner({
    text: formatNodes,
    json: ({ members, leader }) =>
      members.map((member) => ({ ...member, leader: member.name === leader })),
  }),
};

export const readyCommand: Command = {
  name: 'ready',
  takesNoArguments: true,
  summary: 'exit with code 0 if the local node is ready',
  usage: 'stockade ready [--json] [--data DIR]',
  example: 'stockade ready && echo serving',
  takesSettings: false,
  options: [jsonOption, dataOption],
  run: async (input) => {
    const { name, ready, leader, alarms } = await requestLocalNode(input, adminStatus, undefined);
    if (input.flag('json')) process.stdout.write(`${JSON.stringify({ name, ready, leader })}\n`);
    else if (ready) process.stdout.write(`${name} is ready\n`);
    else {
      throw new CodedError('not_ready', `${name} is not ready`, {
        hint:
          alarms?.[0] ??
          (leader === '' ? 'There is no leader: see stockade nodes.' : 'It is catching up.'),
      });
    }
    return ready ? exitCodes.done : exitCodes.unreachable;
  },
};
