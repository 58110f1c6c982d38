// Shows that the tests of concurrent transactions can fail. The simulator has the sequencer's bugs.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { testProgramOptions } from '#test/support/programs.ts';

for (const [name, file, module, find, replacement] of [
  [
    'skips the comparison of a read',
    'serializable',
    '#db/writer/interactive.ts',
    'return digestOf(result.json) === step.digest',
    'return result.onlyReads || digestOf(result.json) === step.digest',
  ],
  [
    'ignores a number that AUTOINCREMENT has given out',
    'concurrent',
    '#db/writer/interactive.ts',
    ' || this.#rowids.hasTakenNumber',
    '',
  ],
  [
    'reserves a rowid that can replace another row',
    'concurrent',
    '#db/authorizer/rowid-inserts.ts',
    'hasClause || ',
    '',
  ],
] as const)
  test(`the tests catch a leader that ${name}`, () => {
    const query = new URLSearchParams({ module, find, replacement });
    const hook = new URL(`./mutant-main.ts?${query.toString()}`, import.meta.url);
    const program = join(import.meta.dirname, `${file}.long.test.ts`);
    const options = [
      // That one reports to the runner, through a descriptor that this child lacks.
      ...testProgramOptions.filter((option) => !option.includes('announce-tests')),
      `--import=${hook.href}`,
      '--test-reporter=tap',
      '--test-name-pattern=one by one|reserved rowids',
      program,
    ];
    const env = { ...process.env, ['NODE_TEST_CONTEXT']: undefined };
    const { stdout, stderr } = spawnSync(process.execPath, options, { encoding: 'utf8', env });
    assert.match(stdout, /not ok .*ERR_ASSERTION/s, stderr);
  });
