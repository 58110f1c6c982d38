// Runs the Python client's own tests, and its guide, against one node.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { root } from '#test/structure/source-text.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { packWheel } from '../../../tools/package/python-wheel.mjs';
import { installPython, needsPython, python, run, sources, variablesOf } from './python.ts';

const oldestDjango = 'Django==5.2.20';

test('the client at one node', needsPython, async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const variables = variablesOf(cluster);

  await t.test("the wheel installs alone, and the guide's blocks run as written", async () => {
    const directory = temporaryDirectory(t);
    const guide = readFileSync(join(root, 'docs/guides/python.md'), 'utf8');
    const [first = '', ...later] = [...guide.matchAll(/^```python\n([\s\S]*?)^```/gm)].map(
      ([, code]) => code,
    );
    await run(['python3', '-m', 'venv', directory]);
    const [pip, ownPython] = [join(directory, 'bin/pip'), join(directory, 'bin/python')];
    const versions = ['-c', join(sources, 'tests/requirements.txt')];
    const wheel = packWheel(directory);
    await run([pip, 'install', wheel, ...versions]);
    assert.equal(await run([ownPython, '-c', first], variables, directory), "[(1, 'hello')]\n");
    await run([pip, 'install', `${wheel}[asyncio]`, ...versions]);
    const output = await run([ownPython, '-c', [first, ...later].join('')], variables, directory);
    assert.match(output, /\nhello!\nHELLO!\n$/);
  });

  await t.test('its tests pass', async () => {
    await installPython();
    const examples = isFullSize
      ? { ['EXAMPLES']: '1000', ['FULL_SIZE']: '1' }
      : { ['EXAMPLES']: '40' };
    const added = await stockade(['user', 'token', 'add', 'admin', '--data', cluster.directory]);
    const env = { ...variables, ...examples, ['OTHER_TOKEN']: added.stdout.trim() };
    t.diagnostic(await run([python, '-m', 'pytest', '-q'], env));
  });

  await t.test('the Django projects run on the oldest Django that it supports', async () => {
    const directory = temporaryDirectory(t);
    await run([python, '-m', 'pip', 'install', '--no-deps', '--target', directory, oldestDjango]);
    const env = { ...variables, ['PYTHONPATH']: directory, ['EXAMPLES']: '10' };
    const files = ['', '_queries', '_copy'].map((name) => `tests/test_django${name}.py`);
    assert.match(await run([python, '-m', 'django', '--version'], env), /^5\.2\./);
    t.diagnostic(await run([python, '-m', 'pytest', '-q', ...files], env));
  });
});
