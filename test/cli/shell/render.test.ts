// Output formats preserve values and escape terminal control characters.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Format, type Mode, setMode } from '#cli/shell/format.ts';
import { formatRows as formatAs } from '#cli/shell/render.ts';
import { parseResult, type RowsResult } from '#cli/shell/results.ts';

/** As with `--mode`. */
const formatRows = (result: RowsResult, mode: Mode): string => {
  const format: Format = { style: 'stockade', mode, headers: true };
  setMode(format, mode);
  return formatAs(result, format);
};

const rowsOf = (json: string): RowsResult => {
  const result = parseResult(json);
  assert.ok(result?.kind === 'rows');
  return result;
};

const mixed = rowsOf(
  '{"results":[{"columns":["id","name","b"],"types":["integer","text","blob"],"values":[[9223372036854775807,"a,\\"b\\"\\nc","AP8="],[0.30000000000000004,null,null],[0,"",""]]}]}',
);

test('every number keeps the digits that the server sent', () => {
  assert.match(formatRows(mixed, 'column'), /9223372036854775807/);
  assert.match(formatRows(mixed, 'csv'), /^0\.30000000000000004,,$/m);
  assert.match(formatRows(mixed, 'json'), /"id":9223372036854775807/);
});

test('a script gets the shortest text that gives the same real', () => {
  const reals = [1764061200.123456, 0.1 + 0.2, 2, 1e15, 999999999999999.9, 1.5e-5, 5e-324];
  const result: RowsResult = { kind: 'rows', columns: [], types: [], rows: [reals] };
  for (const mode of ['csv', 'list'] as const)
    assert.equal(
      formatAs(result, { style: 'sqlite3', mode, separator: ',' }),
      '1764061200.123456,0.30000000000000004,2.0,1.0e+15,999999999999999.9,1.5e-05,5.0e-324\n',
    );
});

test('columns fit their content, and NULL and BLOBs are shown explicitly', () => {
  assert.equal(
    formatRows(mixed, 'column'),
    [
      'id                   name   b      ',
      '-------------------  -----  -------',
      '9223372036854775807  a,"b"  x\'00ff\'',
      '                     c             ',
      '',
      '0.30000000000000004  NULL   NULL   ',
      '',
      "0                           x''    ",
      '',
    ].join('\n'),
  );
});

test('wide characters count twice, and long values are wrapped only for display', () => {
  const long = 'x'.repeat(200);
  const wide = rowsOf(
    `{"results":[{"columns":["a","b"],"types":["text","text"],"values":[["世界","1"],["ab","${long}"]]}]}`,
  );
  const [, , first, , ...rest] = formatRows(wide, 'column').split('\n');
  assert.equal(first?.trimEnd(), '世界  1');
  assert.equal(rest[0], `ab    ${'x'.repeat(60)}`);
  assert.equal(rest.join('').replaceAll(' ', ''), `ab${long}`);
  assert.ok(formatRows(wide, 'csv').includes(long));
  assert.ok(formatRows(wide, 'json').includes(long));
});

test('accents and sequences of emoji take the cells that a terminal gives them', () => {
  for (const [text, cells] of [
    ['e\u0301', 1],
    ['✅', 2],
    ['👍🏽', 2],
  ] as const) {
    const full = text.repeat(60 / cells);
    const result = { columns: ['a', 'b'], types: ['text', 'text'], values: [[full + text, '1']] };
    const lines = formatRows(rowsOf(JSON.stringify({ results: [result] })), 'column').split('\n');
    assert.deepEqual(
      lines.slice(1, 4).map((line) => line.trimEnd()),
      [`${'-'.repeat(60)}  -`, `${full}  1`, text],
    );
  }
});

test('control characters are escaped for display and preserved in machine-readable formats', () => {
  const hostile = rowsOf(
    String.raw`{"results":[{"columns":["\u001b[2J"],"types":["text"],"values":[["\u001b]0;x\u0007\u202e\u009b31m"]]}]}`,
  );
  for (const mode of ['column', 'line', 'box', 'markdown'] as const) {
    assert.doesNotMatch(formatRows(hostile, mode).replaceAll('\n', ''), /[\p{Cc}\u202e]/u);
    assert.match(formatRows(hostile, mode), /\\u001b\]0;x\\u0007\\u202e\\u009b31m/);
  }
  assert.match(formatRows(hostile, 'csv'), /\p{Cc}\]0;x/u);
  assert.match(formatRows(hostile, 'json'), /\\u001b/);
});

test('box and markdown draw a table, and a bar does not end a cell of markdown', () => {
  const table = rowsOf(
    String.raw`{"results":[{"columns":["n","text"],"types":["",""],"values":[[10,"a|b"],[2,"\\|"]]}]}`,
  );
  assert.equal(
    formatRows(table, 'box'),
    '┌────┬──────┐\n│ n  │ text │\n├────┼──────┤\n│ 10 │ a|b  │\n│ 2  │ \\|   │\n└────┴──────┘\n',
  );
  assert.equal(
    formatRows(table, 'markdown'),
    '| n  | text |\n|----|------|\n| 10 | a\\|b |\n| 2  | \\\\\\| |\n',
  );
});

test('CSV distinguishes NULL from an empty string and escapes quotes', () => {
  assert.equal(
    formatRows(mixed, 'csv'),
    'id,name,b\r\n9223372036854775807,"a,""b""\nc",x\'00ff\'\r\n0.30000000000000004,,\r\n0,"",x\'\'\r\n',
  );
});

test('errors, row counts and empty results are distinguished', () => {
  const parse = (result: string) => parseResult(`{"results":[${result}]}`);
  assert.deepEqual(parse('{"error":"no"}'), { kind: 'failed', message: 'no' });
  assert.deepEqual(parse('{"last_insert_id":7,"rows_affected":2}'), { kind: 'done', changes: 2 });
  assert.deepEqual(parse('{}'), { kind: 'done', changes: 0 });
  assert.deepEqual(parseResult('{"results":[],"error":"all"}'), { kind: 'failed', message: 'all' });
});
