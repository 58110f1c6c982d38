// Opens the join port of a node that `stockade up` runs.
import type { Cluster } from './cluster.ts';
import { RunningCommand } from './running-command.ts';

/** The port is the one after the node's peer port. Stop the command when done. */
export const openJoinPort = async (
  { file }: Cluster,
  at: number,
  name = 'r1',
): Promise<RunningCommand> => {
  const data = file.nodes[at]?.data ?? '';
  const options = ['--data', data, '--authority', file.authority, '--read-replica'];
  const admit = new RunningCommand(['admit', name, '--ttl=60m', ...options]);
  await admit.waitForOutput(/STK1-/);
  return admit;
};
