// The reference pages list every error code and limit that the sources define.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { errorMeanings } from '#errors.ts';
import * as limits from '#limits.ts';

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

test('docs/reference/errors.md lists every code of src/errors.ts once, with its sentence', () => {
  const rows = rowsOf(page('reference/errors.md'));
  assert.deepEqual(
    rows.map(([code, , meaning]) => [code, meaning]),
    Object.entries(errorMeanings),
  );
});

test('docs/reference/errors.md gives every code a status and says what to do', () => {
  for (const [code, status, , advice] of rowsOf(page('reference/errors.md'))) {
    assert.match(status ?? '', /^(?:[45]\d\d|none)$/, code);
    assert.match(advice ?? '', /^.{15,}\.$/, code);
  }
});

test('docs/reference/limits.md lists every constant of src/limits.ts once, with its value', () => {
  const listed = rowsOf(page('reference/limits.md')).map(
    ([name, value]) => [name, Number(value?.replaceAll(',', ''))] as const,
  );
  assert.equal(new Set(listed.map(([name]) => name)).size, listed.length, 'a name twice');
  assert.deepEqual(Object.fromEntries(listed), { ...limits });
});

test('docs/reference/limits.md gives the unit that the name of the constant has', () => {
  for (const [name = '', , unit = ''] of rowsOf(page('reference/limits.md'))) {
    if (/BytesPerMs/.test(name)) assert.equal(unit, 'bytes per ms', name);
    else if (/Bytes/.test(name)) assert.equal(unit, 'bytes', name);
    if (/Ms$/.test(name)) assert.equal(unit, 'ms', name);
  }
});
