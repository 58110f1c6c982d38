// Which patterns of a Django schema mean something else here than in Python.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findPythonPatterns } from '#db/load/django-schema.ts';

const migrations = { type: 'table', name: 'django_migrations', sql: '' };
const tableWith = (pattern: string) => ({
  type: 'table',
  name: 't',
  sql: `CREATE TABLE t (a, CHECK (a REGEXP ${pattern}), CHECK (a <> '\\w'))`,
});

test('a pattern is named with its difference', () => {
  for (const [pattern, difference] of [
    [String.raw`'^\w+\z'`, /'\^\\w\+\\z' of t, \\w knows only ASCII/],
    [String.raw`'[\D]'`, /\\D knows only ASCII/],
    [String.raw`'\btea'`, /\\b knows only ASCII/],
    ["'^[a-z]+$'", /final newline/],
    ["'a{,2}'", /least count/],
    ["'[[:alpha:]]'", /is a class/],
    ["'(?i)' || '[a-z]'", /'\(\?i\)\[a-z\]'.*Turkish/],
    ["'a(?=b)'", /not valid/],
  ] as const)
    assert.match(findPythonPatterns([migrations, tableWith(pattern)]).join(), difference);
});

test('patterns that mean the same, those of our backend, and other schemas pass', () => {
  for (const pattern of [
    String.raw`'^[a-z$]+\$\\w'`,
    "'(?m)a$'",
    "'(?i)' || 'tea'",
    String.raw`'\A(?:[\x{30}-\x{39}]){1,}\n?\z'`,
    String.raw`'[\x61]\b(?m:$)'`,
  ])
    assert.deepEqual(findPythonPatterns([migrations, tableWith(pattern)]), [], pattern);
  assert.deepEqual(findPythonPatterns([tableWith(String.raw`'\w'`)]), []);
});
