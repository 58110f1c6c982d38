// The Python client's wheel.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';
import { manifest } from './locked-packages.mjs';

/**
 * Builds it with pip, which installs the build's tools in a temporary environment. Returns the path
 * of the file in `output`.
 *
 * @param {string} output
 */
export const packWheel = (output) => {
  const sources = join(root, 'clients', 'python');
  const options = ['--quiet', '--disable-pip-version-check', '--no-deps', '--wheel-dir', output];
  execFileSync('python3', ['-m', 'pip', 'wheel', ...options, sources], { stdio: ['ignore', 2, 2] });
  return join(output, `stockadedb-${manifest.version}-py3-none-any.whl`);
};
