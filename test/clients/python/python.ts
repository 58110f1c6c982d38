// A Python environment with the client's test tools, and the variables that its tests read.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { root } from '#test/structure/source-text.ts';

export const needsPython = requires('python3');
export const sources = join(root, 'clients', 'python');

const environment = join(root, 'build', 'python');
export const python = join(environment, 'bin', 'python');

/** `installed` is written last, so that an interrupted installation is repeated. */
const installScript = `
  cat pyproject.toml tests/requirements.txt | cmp -s - "$0/installed" && exit
  python3 -m venv --clear "$0"
  "$0/bin/pip" install --quiet --requirement tests/requirements.txt --editable .
  cat pyproject.toml tests/requirements.txt > "$0/installed"`;

/** Test files that run together take turns. */
export const installPython = async (): Promise<void> => {
  await promisify(execFile)('flock', ['.', 'sh', '-ec', installScript, environment], {
    cwd: sources,
  });
};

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
