// Starts and supervises the node of `init --admit` and `join`. The node runs in a separate process,
// so it never sees the CA keys or the join token.
import { openAdminClient } from '#cli/cluster/admin-client.ts';
import type { NodeDirectory } from '#cli/cluster/node-directory.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { type StopRequest, say, stopRequest } from '#cli/process-io.ts';
import { type SupervisedNode, superviseNode, type WatchedNode } from '#cli/up/supervise.ts';
import { CodedError } from '#errors.ts';
import { openAppend } from '#io/open-append.ts';
import { type AdminStatus, adminStatus } from '#server/admin/admin-rpc.ts';
import type { Places } from './node-location.ts';

const stopGraceMs = 15_000;
const lookEveryMs = 100;
/** Generous, because a new member must first receive a full copy of the data. */
const startMsMax = 120_000;
/** Startup has failed after this many early exits. */
const earlyDeathsMax = 3;

export type NodeBeside = SupervisedNode<WatchedNode>;

/** Starts the node and restarts it whenever it exits. */
export const startBeside = (name: string, directory: NodeDirectory): NodeBeside =>
  superviseNode(
    { name, config: directory.config, log: directory.log },
    true,
    (path) => openAppend(path).descriptor,
    {
      onStarted: () => undefined,
      onDied: (_node, how) => say(`node ${name} ended (${how}) and is started again`),
    },
  );

/**
 * Polls the node until its status meets the condition. Resolves to undefined if interrupted.
 *
 * @throws CodedError `not_ready` if the node fails to start
 */
export const untilNode = async (
  node: NodeBeside,
  directory: NodeDirectory,
  stop: StopRequest,
  isSoFar: (status: AdminStatus) => boolean,
): Promise<AdminStatus | undefined> => {
  const until = performance.now() + startMsMax;
  while (!stop.isAsked()) {
    const status = await statusOf(directory);
    if (status !== undefined && isSoFar(status)) return status;
    if (performance.now() > until || node.diedEarly >= earlyDeathsMax) {
      throw new CodedError('not_ready', `node ${node.layout.name} failed to start`, {
        hint: `The reason is at the end of ${directory.log}`,
      });
    }
    await new Promise((resolve) => setTimeout(resolve, lookEveryMs));
  }
  return undefined;
};

const statusOf = async (directory: NodeDirectory): Promise<AdminStatus | undefined> => {
  try {
    const client = await openAdminClient(directory.data);
    try {
      return await client.ask(adminStatus, undefined);
    } finally {
      client.close();
    }
  } catch (error) {
    if (error instanceof CodedError && error.code === 'unreachable') return undefined;
    throw error;
  }
};

/** Waits for SIGINT or SIGTERM, then stops the node. */
export const stayBeside = async (node: NodeBeside, stop: StopRequest): Promise<void> => {
  await stop.asked;
  await stopBeside(node);
};

export const stopBeside = async (node: NodeBeside): Promise<void> => {
  say('stopping');
  await node.stop(stopGraceMs);
};


/**
 * Starts a newly admitted node, reports when it has caught up, and supervises it until interrupted.
 * With `noStart` it only prints the start command.
 */
export const startMember = async (
  name: string,
  directory: NodeDirectory,
  places: Places,
  noStart: boolean,
): Promise<number> => {
  if (noStart) {
    process.stdout.write(`stockade run --config ${directory.config}\n`);
    return exitCodes.done;
  }
  const stop = stopRequest();
  const node = startBeside(name, directory);
  try {
    const status = await untilNode(node, directory, stop, ({ ready, members }) => {
      const own = members.find((member) => member.name === name);
      return ready && own !== undefined && own.role !== 'learner';
    });
    if (status !== undefined) {
      const others = status.members.map(({ name, role }) => `${name} (${role})`).join(', ');
      process.stdout.write(`${name} is a member: ${others}\n`);
      say(`it serves https://${places.httpAddress}; its log is ${directory.log}`);
      say('Ctrl-C stops it; from now on it starts with:');
      say(`  stockade run --config ${directory.config}`);
    }
    await stayBeside(node, stop);
    return exitCodes.done;
  } catch (error) {
    await stopBeside(node);
    throw error;
  }
};
