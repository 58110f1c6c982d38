// Starts and supervises the node of `init --admit` and `join`. The node runs in a separate process,
// so it never sees the CA keys or the join token.
import { unlessStopped, withLocalNode } from '#cli/cluster/admin-client.ts';
import type { NodeDirectory } from '#cli/cluster/node-directory.ts';
import { type NodeFiles, type SupervisedNode, superviseNode } from '#cli/up/supervise.ts';
import { listenForStop, report, type StopRequest } from '#command-line/process-io.ts';
import { CodedError } from '#errors.ts';
import { openAppend } from '#io/file-system.ts';
import type { AdminStatus } from '#ipc/admin-rpc.ts';
import type { NodeAddresses } from './node-location.ts';

const stopGraceMs = 15_000;
const pollIntervalMs = 100;
/** Generous, because a new member must first receive a full copy of the data. */
const startMsMax = 120_000;
/** Startup has failed after this many early exits. */
const earlyExitsMax = 3;

type NodeProcess = SupervisedNode<NodeFiles>;

/** Starts the node and restarts it whenever it exits. */
const startNodeProcess = (name: string, directory: NodeDirectory): NodeProcess =>
  superviseNode(
    { name, config: directory.config, log: directory.log },
    true,
    (path) => openAppend(path).descriptor,
    {
      onStarted: () => undefined,
      onExited: (_node, reason) => report(`node ${name} exited (${reason}); restarting it`),
    },
  );

/**
 * Polls the node until its status meets the condition. Resolves to undefined if interrupted.
 *
 * @throws CodedError `not_ready` if the node fails to start
 */
const waitForNode = async (
  node: NodeProcess,
  directory: NodeDirectory,
  stop: StopRequest,
  condition: (status: AdminStatus) => boolean,
): Promise<AdminStatus | undefined> => {
  const deadline = performance.now() + startMsMax;
  while (!stop.isRequested()) {
    const status = await unlessStopped(withLocalNode(directory.data, (local) => local.status()));
    if (status !== undefined && condition(status)) return status;
    if (performance.now() > deadline || node.earlyExits >= earlyExitsMax) {
      throw new CodedError('not_ready', `node ${node.layout.name} failed to start`, {
        hint: `The reason is at the end of ${directory.log}`,
      });
    }
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }
  return undefined;
};

/**
 * Starts the node, and calls `onReady` once its status meets the condition. Stops the node at
 * SIGINT or SIGTERM, or after an error.
 *
 * @throws CodedError `not_ready` if the node fails to start, or the error of `onReady`
 */
export const runNodeProcess = async (
  name: string,
  directory: NodeDirectory,
  condition: (status: AdminStatus) => boolean,
  onReady: (status: AdminStatus, stop: StopRequest) => Promise<void> | void,
): Promise<void> => {
  const stop = listenForStop();
  const node = startNodeProcess(name, directory);
  try {
    const status = await waitForNode(node, directory, stop, condition);
    if (status !== undefined) await onReady(status, stop);
    await stop.requested;
  } finally {
    report('stopping');
    await node.stop(stopGraceMs);
  }
};

/**
 * Starts a newly admitted node, reports when it has caught up, and supervises it until interrupted.
 * Without `start` it only prints the start command.
 */
export const startMember = async (
  name: string,
  directory: NodeDirectory,
  addresses: NodeAddresses,
  start: boolean,
): Promise<void> => {
  if (!start) {
    process.stdout.write(`stockade run --config ${directory.config}\n`);
    return;
  }
  const hasCaughtUp = ({ ready, members }: AdminStatus): boolean =>
    ready && members.some((member) => member.name === name && member.role !== 'learner');
  await runNodeProcess(name, directory, hasCaughtUp, ({ members }) => {
    const memberList = members.map(({ name, role }) => `${name} (${role})`).join(', ');
    process.stdout.write(`${name} is a member: ${memberList}\n`);
    report(`it serves https://${addresses.httpAddress}; its log is ${directory.log}`);
    report('Ctrl-C stops it; from now on it starts with:');
    report(`  stockade run --config ${directory.config}`);
  });
};
