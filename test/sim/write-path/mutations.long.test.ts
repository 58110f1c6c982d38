// Shows that the simulation of the write path and the ranking can fail.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { testProgramOptions } from '#test/support/programs.ts';
import { mutations } from './mutations.ts';

const program = fileURLToPath(new URL('./mutant-main.ts', import.meta.url));

for (const { name } of mutations) {
  test(`the simulator catches ${name}`, (t) => {
    const failure = execFileSync(process.execPath, [...testProgramOptions, program, name], {
      encoding: 'utf8',
    });
    assert.match(failure, /^seed \d+: /);
    t.diagnostic(failure);
  });
}
