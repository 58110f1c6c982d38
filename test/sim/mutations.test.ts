// The mutation list matches the sources, so that a change need not wait for a release to learn
// that it has broken `npm run test:mutants`.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { mutations } from './mutations.ts';

test('every mutation matches its source file exactly once', () => {
  for (const { name, file, find, replace } of mutations) {
    const source = readFileSync(new URL(`../../src/${file}`, import.meta.url), 'utf8');
    assert.equal(source.split(find).length, 2, name);
    assert.notEqual(find, replace, name);
  }
});
