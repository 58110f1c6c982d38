// Runs a command while the pod's node is stopped. The container's script (files/node.sh of the
// chart) outlives a node that was stopped in this way, and the next start waits for the command.
import { spawnSync } from 'node:child_process';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemClock } from '#base/io/clock.ts';
import { systemEffects } from '#base/io/effects.ts';
import { isProcessAlive } from '#base/io/proc.ts';
import { pollUntil } from '#base/io/timers.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { exists, readText } from '#certs-tool/files.ts';
import { paths } from '#cli/kubernetes/paths.ts';

const stopMsMax = 30_000;

/** An interrupted command cannot clean up, so the file counts only while its process lives. */
export const isKeptOffline = (): boolean =>
  exists(paths.offline) && isProcessAlive(Number(readText(paths.offline)));

/** Resolves to the command's exit status. @throws CodedError `safety_check`, `usage` */
export const runOffline = async (
  command: string,
  parameters: readonly string[],
): Promise<number> => {
  if (isKeptOffline()) {
    throw new CodedError('safety_check', 'another command keeps this node stopped', {
      hint: 'Wait until it has ended.',
    });
  }
  const node = Number(readText(paths.nodePid));
  writeFileAtomically({ path: paths.offline, content: `${process.pid}\n` }, systemEffects);
  report('stopping the node');
  for (const signal of ['SIGTERM', 'SIGKILL']) {
    process.kill(node, signal);
    if (await pollUntil(() => !isProcessAlive(node), stopMsMax, systemClock)) break;
  }
  const { status, error } = spawnSync(command, parameters, { stdio: 'inherit' });
  report('the node starts again by itself');
  if (error !== undefined) throw new CodedError('usage', `cannot run ${command}: ${error.message}`);
  return status ?? exitCodes.failed;
};
