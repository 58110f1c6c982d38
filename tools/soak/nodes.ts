// The soak test's nodes: how they join, and the deadlines of its requests and waits.
import { type Cluster, type NodeStatus, waitUntilReady } from '#test/harness/cluster.ts';
import type { CommandResult } from '#test/harness/command.ts';
import { initFirst, startAdmit, startJoin } from '#test/harness/join.ts';
import type { RequestOptions } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';

/** The fields of `/status` that the soak test uses. */
interface Status extends NodeStatus {
  readonly store: NodeStatus['store'] & {
    readonly outcome_chain: { readonly index: number; readonly chain: string };
  };
  readonly archive: { readonly archived_index: number };
  readonly processes: {
    readonly node: number;
    readonly writer: { readonly pid: number };
    readonly api_servers: { readonly pids: readonly number[] };
  };
}

const waitMsMax = 120_000;

/** @throws Error naming `description` on timeout */
export const waitUntil = async (description: string, condition: () => Promise<boolean>) =>
  void (await eventually(description, condition, waitMsMax));

/** The options of a request that a slow link cannot prolong. */
export const within = (ms = 15_000): RequestOptions => ({ signal: AbortSignal.timeout(ms) });

/** Rejects if the node does not respond. */
export const statusOf = async (cluster: Cluster, index: number): Promise<Status> =>
  JSON.parse((await cluster.request(index, '/status', within(5000))).text) as Status;

/** Runs a command on the first host. @throws AssertionError on a nonzero exit code */
export const runCommand = (cluster: Cluster, ...args: readonly string[]): Promise<CommandResult> =>
  cluster.node(0).command(args).expectExit();

/** Starts all nodes, one after another. The first holds the CAs. */
export const formCluster = async (cluster: Cluster): Promise<void> => {
  // The log goes to a file, so only the API shows that the node serves.
  (await initFirst(cluster)).start();
  await waitUntilReady(cluster, 0);
  for (const index of cluster.indexes.slice(1)) await addNode(cluster, index);
};

/** Joins a node from an empty directory and starts it. */
export const addNode = async (cluster: Cluster, index: number, options: readonly string[] = []) => {
  const node = cluster.node(index);
  const { run, tokens } = await startAdmit(cluster, 0, [node.name], options);
  try {
    await startJoin(node, tokens[0] ?? '', ['--no-start', '--advertise', node.host]).expectExit();
    node.start();
    await Promise.all([run.expectExit(), waitUntilReady(cluster, index)]);
  } finally {
    await run.stop();
  }
};
