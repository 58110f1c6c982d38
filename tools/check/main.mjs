// Runs all checks, locally and in CI: format, types, lint, dead code and tests (including the layer
// and style rules). Stops at the first failing step and names it.
//
//   npm run check              everything
//   npm run check -- --fast    everything but the tests
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';
import { installPython, python, sources } from './python-environment.mjs';

/** @param {string} name */
const bin = (name) => join(root, 'node_modules', '.bin', name);

const steps = [
  {
    name: 'format and lint',
    command: bin('biome'),
    options: ['check', '--error-on-warnings', '.'],
  },
  { name: 'types', command: bin('tsc'), options: ['--project', root] },
  {
    name: 'types of the console',
    command: bin('tsc'),
    options: ['--project', join(root, 'src', 'console')],
  },
  {
    name: 'types of the client',
    command: bin('tsc'),
    options: ['--project', join(root, 'clients', 'javascript'), '--noEmit'],
  },
  { name: 'lint with types', command: bin('oxlint'), options: ['--type-aware', '--deny-warnings'] },
  { name: 'dead code', command: bin('knip'), options: ['--no-progress'] },
  { name: 'format of Python', command: python, options: ['-m', 'ruff', 'format', '--check'] },
  { name: 'lint of Python', command: python, options: ['-m', 'ruff', 'check'] },
  { name: 'types of the Python client', command: python, options: ['-m', 'mypy'], cwd: sources },
  { name: 'tests', command: process.execPath, options: [join(root, 'tools/test-runner/main.mjs')] },
];

await installPython().catch((error) => {
  process.stderr.write(
    `${error.message}\ncheck: installing ruff and mypy failed. It needs Python 3.15, with venv\n`,
  );
  process.exit(1);
});

const fast = process.argv.includes('--fast');
for (const { name, command, options, cwd = root } of steps) {
  if (fast && name === 'tests') continue;
  process.stderr.write(`check: ${name}\n`);
  const result = spawnSync(command, options, { cwd, stdio: 'inherit' });
  if (result.status !== 0) {
    process.stderr.write(`check: ${name} failed\n`);
    process.exit(1);
  }
}
process.stderr.write('check: all green\n');
