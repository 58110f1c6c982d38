// The Python environment in build/python, with the client and the tools that check and test it.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../launcher/find-node.mjs';

export const sources = join(root, 'clients', 'python');

const environment = join(root, 'build', 'python');
export const python = join(environment, 'bin', 'python');

/** `installed` is written last, so that an interrupted installation is repeated. */
const installScript = `
  cat pyproject.toml tests/requirements.txt | cmp -s - "$0/installed" && exit
  python3 -m venv --clear "$0"
  "$0/bin/pip" install --quiet --requirement tests/requirements.txt --editable .
  cat pyproject.toml tests/requirements.txt > "$0/installed"`;

/** Does nothing if it is up to date. Processes that run together take turns. */
export const installPython = async () => {
  await promisify(execFile)('flock', ['.', 'sh', '-ec', installScript, environment], {
    cwd: sources,
  });
};
