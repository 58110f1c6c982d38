// Imported before a test: replaces one text in one module, as the query of this file's URL says.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';

const {
  module = '',
  find = '',
  replacement,
} = Object.fromEntries(new URL(import.meta.url).searchParams);
const mutated = import.meta.resolve(module);
const parts = readFileSync(new URL(mutated), 'utf8').split(find);
assert.equal(parts.length, 2, `"${find}" must occur once in ${mutated}`);

registerHooks({
  load: (url, context, next) =>
    url === mutated
      ? { ...next(url, context), source: parts.join(replacement) }
      : next(url, context),
});
