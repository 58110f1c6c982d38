// A Python environment with the client's test tools, and the variables that its tests read.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { sources } from '../../../tools/check/python-environment.mjs';

export { installPython, python, sources } from '../../../tools/check/python-environment.mjs';

export const needsPython = requires('python3');

/** Logs in as the user `application`, at every node. */
export const variablesOf = ({ file, directory }: Cluster): NodeJS.ProcessEnv => ({
  ...process.env,
  ['DATABASE_URLS']: file.nodes.map(({ url }) => url).join(),
  ['DATABASE_TOKEN']: readFileSync(join(directory, 'application.token'), 'utf8').trim(),
  ['DATABASE_CA']: file.ca,
  ['OTHER_CA']: file.peerCa,
  ['NODE_CERTS']: join(directory, 'n1', 'certs'),
  ['ADMIN_CERT']: file.admin.certificate,
  ['ADMIN_KEY']: file.admin.key,
});

/** Returns the output of a program. @throws with that output, if the program fails */
export const run = async (
  [program = '', ...args]: readonly string[],
  env = process.env,
  cwd = sources,
): Promise<string> => {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  execFile(program, args, { cwd, env, maxBuffer: 2 ** 26 }, (error, stdout) => {
    if (error === null) resolve(stdout);
    else reject(new Error(`${error.message}\n${stdout}`));
  });
  return promise;
};
