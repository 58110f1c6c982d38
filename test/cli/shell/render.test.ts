// Output formats preserve values and escape terminal control characters.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatRows } from '#cli/shell/render.ts';
import { parseResults, type RowsResult } from '#cli/shell/results.ts';

const rowsOf = (json: string): RowsResult => {
  const [result] = parseResults(json);
  assert.ok(result?.kind === 'rows');
  return result;
};

const mixed = rowsOf(
  '{"results":[{"columns":["id","name","b"],"types":["integer","text","blob"],"values":[[9223372036854775807,"a,\\"b\\"\\nc","AP8="],[-1.50e3,null,null],[0,"",""]]}]}',
);

test('every number keeps the digits that the server sent', () => {
  assert.match(formatRows(mixed, 'column'), /9223372036854775807/);
  assert.match(formatRows(mixed, 'csv'), /^-1\.50e3,,$/m);
  assert.match(formatRows(mixed, 'json'), /"id":9223372036854775807/);
});

test('columns fit their content, numbers align right, and NULL is shown explicitly', () => {
  assert.equal(
    formatRows(mixed, 'column'),
    [
      '                 id  name      b',
      '-------------------  --------  -------',
      '9223372036854775807  a,"b"\\nc  x\'00ff\'',
      '            -1.50e3  NULL      NULL',
      "                  0            x''",
      '',
    ].join('\n'),
  );
});

test('wide characters count twice, and long values are truncated only for display', () => {
  const long = 'x'.repeat(200);
  const wide = rowsOf(
    `{"results":[{"columns":["a","b"],"types":["text","text"],"values":[["世界","1"],["ab","${long}"]]}]}`,
  );
  const [, , first, second] = formatRows(wide, 'column').split('\n');
  assert.equal(first, '世界  1');
  assert.equal(second, `ab    ${'x'.repeat(59)}…`);
  assert.ok(formatRows(wide, 'csv').includes(long));
  assert.ok(formatRows(wide, 'json').includes(long));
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
    '┌────┬──────┐\n│  n │ text │\n├────┼──────┤\n│ 10 │ a|b  │\n│  2 │ \\|   │\n└────┴──────┘\n',
  );
  assert.equal(
    formatRows(table, 'markdown'),
    '|  n | text |\n|----|------|\n| 10 | a\\|b |\n|  2 | \\\\\\| |\n',
  );
});

test('CSV distinguishes NULL from an empty string and escapes quotes', () => {
  assert.equal(
    formatRows(mixed, 'csv'),
    'id,name,b\r\n9223372036854775807,"a,""b""\nc",x\'00ff\'\r\n-1.50e3,,\r\n0,"",x\'\'\r\n',
  );
});

test('errors, row counts and empty results are distinguished', () => {
  assert.deepEqual(
    parseResults('{"results":[{"error":"no"},{"last_insert_id":7,"rows_affected":2},{}]}'),
    [
      { kind: 'failed', message: 'no' },
      { kind: 'changed', rows: '2', lastInsertId: '7' },
      { kind: 'nothing' },
    ],
  );
  assert.deepEqual(parseResults('{"results":[],"error":"all of it"}'), [
    { kind: 'failed', message: 'all of it' },
  ]);
});
