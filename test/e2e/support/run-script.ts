// Runs the shell commands of a guide against a cluster.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockadeProgram } from '#test/support/programs.ts';

/** Returns the standard output of Bash. @throws at the first command that fails */
export const runScript = async (
  cluster: Cluster,
  script: string,
  cwd?: string,
): Promise<string> => {
  const program = `stockade() { '${process.execPath}' '${stockadeProgram}' "$@" --data '${cluster.directory}'; }`;
  const args = ['-e', '-o', 'pipefail', '-c', `${program}\n${script}`];
  return (await promisify(execFile)('bash', args, { cwd })).stdout;
};
