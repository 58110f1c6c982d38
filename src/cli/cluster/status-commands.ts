// `stockade status`, `nodes` and `ready`: the local node's view of itself and of the cluster.
import type { Command, CommandInput } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { isOutputClosed, type StopRequest, stopRequest } from '#cli/process-io.ts';
import { CodedError } from '#errors.ts';
import { type AdminMember, type AdminStatus, adminStatus } from '#ipc/admin-rpc.ts';
import { formatTable } from '#table.ts';
import { requestLocalNode } from './admin-client.ts';
import { dataOption, jsonOption, watchOption } from './options.ts';

const watchEveryMs = 1000;
/** ANSI escape sequences for redrawing the screen. */
const homeCode = '\u001b[H';
const clearCode = '\u001b[2J';
const wipeBelowCode = '\u001b[J';

interface Shown {
  readonly text: (status: AdminStatus) => string;
  readonly json: (status: AdminStatus) => unknown;
}

const runWith =
  (shown: Shown) =>
  async (input: CommandInput): Promise<number> => {
    if (input.flag('watch')) return watch(input, shown);
    process.stdout.write(
      render(await requestLocalNode(input, adminStatus, undefined), input, shown),
    );
    return exitCodes.done;
  };

const render = (status: AdminStatus, input: CommandInput, { text, json }: Shown): string =>
  input.flag('json') ? `${JSON.stringify(json(status))}\n` : text(status);

/** Runs until Ctrl-C or until standard output is closed, even if the node restarts. */
const watch = async (input: CommandInput, shown: Shown): Promise<number> => {
  const stop = stopRequest();
  const screen = process.stdout.isTTY && !input.flag('json');
  if (screen) process.stdout.write(clearCode);
  while (!stop.isRequested() && !isOutputClosed()) {
    const text = await textNow(input, shown);
    process.stdout.write(screen ? `${homeCode}${text}${wipeBelowCode}` : text);
    if (!screen && !input.flag('json')) process.stdout.write('\n');
    await pauseUnless(stop);
  }
  return exitCodes.done;
};

const textNow = async (input: CommandInput, shown: Shown): Promise<string> => {
  try {
    return render(await requestLocalNode(input, adminStatus, undefined), input, shown);
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'unreachable') throw error;
    return input.flag('json') ? '' : `${error.message}; waiting for it\n`;
  }
};

const pauseUnless = async (stop: StopRequest): Promise<void> => {
  let timer: NodeJS.Timeout | undefined;
  const pause = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, watchEveryMs);
  });
  await Promise.race([pause, stop.requested]);
  clearTimeout(timer);
};

const heads = ['NAME', 'ROLE', 'STATE', 'BEHIND', 'PEER', 'API'] as const;

const stateOf = ({ name, up, denied, silentMs }: AdminMember, leader: string): string => {
  if (denied === true) return 'denied';
  if (name === leader) return 'leads';
  if (up) return 'up';
  return silentMs === undefined ? 'down' : `down for ${secondsText(silentMs)}`;
};

const secondsText = (ms: number): string => {
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds}s`;
  const minutes = Math.round(seconds / 60);
  return minutes < 120 ? `${minutes}m` : `${Math.round(minutes / 60)}h`;
};

/** The member table. Only the leader knows the replication lag. */
const nodesText = ({ members, leader }: AdminStatus): string =>
  formatTable([
    heads,
    ...members.map((member) => [
      member.name,
      member.role,
      stateOf(member, leader),
      member.name === leader ? '0' : String(member.entriesBehind ?? '-'),
      member.peerAddress,
      member.apiUrl,
    ]),
  ]);

const statusText = (status: AdminStatus): string => {
  const { name, role, voter, ready, leader, appliedIndex, commitIndex } = status;
  const behind = commitIndex - appliedIndex;
  const facts: readonly (readonly [string, string])[] = [
    ['node', `${name}: ${role}, ${voter ? 'votes' : 'does not vote'}, ${readyText(ready)}`],
    ['leader', leader === '' ? 'none' : `${leader} in term ${status.term}`],
    ['applied', `${appliedIndex}${behind > 0 ? `, ${behind} behind` : ''}`],
    ['cluster', status.cluster],
    ['version', status.version],
    ...(status.alarms ?? []).map((alarm) => ['ALARM', alarm] as const),
  ];
  return `${formatTable(facts)}\n${nodesText(status)}`;
};

const readyText = (ready: boolean): string => (ready ? 'ready' : 'not ready');

const options = [jsonOption, watchOption, dataOption];

export const statusCommand: Command = {
  name: 'status',
  takesNoArguments: true,
  summary: 'show the status of the local node and its cluster',
  usage: 'stockade status [--watch] [--json] [--data DIR]',
  example: 'stockade status --watch',
  takesSettings: false,
  options,
  run: runWith({ text: statusText, json: (status) => status }),
};

export const nodesCommand: Command = {
  name: 'nodes',
  takesNoArguments: true,
  summary: 'list the members with their roles and states',
  usage: 'stockade nodes [--watch] [--json] [--data DIR]',
  example: 'stockade nodes --json',
  takesSettings: false,
  options,
  run: runWith({
    text: nodesText,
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
