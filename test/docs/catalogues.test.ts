// The error reference lists every code that the sources define.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { errorDescriptions } from '#base/errors.ts';

const page = (name: string): string =>
  readFileSync(join(import.meta.dirname, '..', '..', 'docs', name), 'utf8');

/** The table rows that start with a name in backquotes, with the backquotes removed. */
const rowsOf = (text: string): readonly (readonly string[])[] =>
  text
    .split('\n')
    .filter((line) => /^\| `\w+` \|/.test(line))
    .map((line) =>
      line
        .slice(1, -1)
        .split('|')
        .map((cell) => cell.trim()),
    )
    .map(([name = '', ...cells]) => [name.replaceAll('`', ''), ...cells]);

test('docs/reference/errors.md lists every code of src/base/errors.ts once, with its description', () => {
  const rows = rowsOf(page('reference/errors.md'));
  assert.deepEqual(
    rows.map(([code, , description]) => [code, description]),
    Object.entries(errorDescriptions),
  );
});

test('docs/reference/errors.md gives every code a status and says what to do', () => {
  for (const [code, status, , advice] of rowsOf(page('reference/errors.md'))) {
    assert.match(status ?? '', /^(?:[45]\d\d|none)$/, code);
    assert.match(advice ?? '', /^.{15,}\.$/, code);
  }
});
