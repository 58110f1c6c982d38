// `.import` of files as people save them: it stores their table, or stops and names the cause.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { encodings } from '#test/support/encodings.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { setUp } from './import-fixture.ts';

test('the separator is the one that splits the first line', async (t) => {
  const { stores, refuses } = await setUp(t);
  const chair = [['Chair', '12,50']];
  await stores(chair, 'item;price\r\nChair;12,50\r\n');
  await stores(chair, 'item;price\nChair;12,50', { table: '(a, b)', options: '--skip 1' });
  await stores(chair, 'item\tprice\nChair\t12,50\n', { name: 'f.tsv' });
  await stores(chair, 'item|price\nChair|12,50\n', { name: 'f.txt' });
  await stores(chair, 'item,"price; net"\rChair,"12,50"\r');
  await stores(chair, 'item;price\r\r\nChair;12,50\r\r\n');
  await stores([['Home | Shop', '1']], 'Home | Shop,1\n', { table: '(a, b)' });
  await refuses(/\.separator "," or \.separator ";"/, 'Chair;12,50\n', { table: '(a, b)' });
  await stores(chair, 'Chair;12,50\n', { table: '(a, b)', before: '.separator ;' });
  await stores([['Chair;12', '50']], 'Chair;12,50\n', { table: '(a, b)', options: '--csv' });
});

test('a title stops the import, empty rows are counted, and headings are trimmed', async (t) => {
  const { stores, refuses } = await setUp(t);
  const rows = [['Chair', '12']];
  for (const table of ['', '(item, price)']) {
    for (const title of ['Prices\n\n', 'Prices;\n;\n', 'sep=;\n\n', 'Prices\nin euros\n']) {
      const file = `${title}item;price\nChair;12\n`;
      await refuses(/line 1: .*title.*--skip 2\b/, file, { table });
      await stores(rows, file, { table, options: '--skip 2' });
    }
    await refuses(/--skip/, 'Prices, net\nitem;price\nChair;12,50\n', { table });
  }
  await refuses(/--skip 1\b/, 'Prices\nChair,12\n', { table: '(a, b)' });
  await stores([['Desk', null], ...rows], 'Desk,\nChair,12\n', {
    table: '(a, b)',
    options: '--skip 0',
  });
  await stores([['0', '12']], ',price\n0,12\n');
  const { columns, messages } = await stores(rows, ',\nitem, price \n\n\nChair,12\n,\n');
  assert.deepEqual(columns, ['item', 'price']);
  assert.match(messages, /left out 4 empty rows/);
  await stores(rows, 'item,price\n  \nChair,12\n');
  await refuses(/title.*--skip 1\b/, 'Prices,,2026-01-31\nitem,price,count\nChair,12,1\n');
  await refuses(/title.*--skip 1\b/, 'sep=|\nitem|price\nChair|12\n');
  await refuses(/line 2: a space stands before/, 'item,price\n"Chair", "12"\n');
  await stores([['']], 'name\n""\n\n');
});

test('an extra field stops the import, after the rows before it', async (t) => {
  const { load } = await setUp(t);
  const { rows, messages } = await load('1,x\n2,y,z\n3,w\n', { table: '(a, b)' });
  assert.deepEqual(rows, [['1', 'x']]);
  assert.match(messages, /line 2: it has 3 fields instead of 2.*\n.*--skip 1/);
});

for (const user of ['admin', 'only-execute'])
  test(`fields go by their headings, also when ${user} continues an import`, async (t) => {
    const { stores, load, shell } = await setUp(t, user);
    const table = "(first, last, city DEFAULT 'Bonn')";
    const ada = ['Ada', 'Byron', 'Bonn'];
    for (const options of ['', '--skip 1', '--csv --skip 1'])
      await stores([ada], 'Last, first\nByron,Ada\n', { table, options });
    const file = (bad: string) => `last;first\n${'Byron;Ada\n'.repeat(30)}${bad}\n`;
    const { messages } = await load(file('a;b;c'), { table });
    const option = /use (--skip 31)/.exec(messages)?.[1];
    const { rows } = await shell(`.import ${option} FILE t`, 'f.csv', file('Smith, Jr;Jo'));
    assert.deepEqual(rows, [...Array(30).fill(ada), ['Jo', 'Smith, Jr', 'Bonn']]);
  });

test('headings that fit only in part are no row, and swap no columns', async (t) => {
  const { stores, refuses } = await setUp(t);
  const table = '(first, last)';
  await refuses(/"surname".*--skip 1/, 'first,surname\nAda,Byron\n', { table });
  await stores([['Ada', 'Byron']], 'first,surname\nAda,Byron\n', { table, options: '--skip 1' });
  await stores([['Ada', 'Byron']], 'Last Name,ÄLTERER-name\nByron,Ada\n', {
    table: '(älterer_name, last_name)',
  });
  await refuses(/"surname"/, 'surname,first\nByron,Ada\n', { table, options: '--skip 1' });
});

test('a column of numbers gets a number or NULL', async (t) => {
  const { stores, refuses } = await setUp(t);
  await stores([[null, null, '']], '"",,""\n', { table: '(a INTEGER, b REAL, c TEXT) STRICT' });
  const table = '(a BIGINT, b DECIMAL(9, 2), c POINT)';
  await stores([[7, 1200.5, 'x']], ' 7,1.2005e3,x\n', { table });
  await refuses(/line 1: "1,234.50" is not a number for the .* column b/, '1,"1,234.50",x', {
    table,
  });
  await refuses(/column a/, '1.500,1,x', { table });
});

test('quotes between tabs stay in the mode tabs, whose export returns unchanged', async (t) => {
  const { stores, refuses, shell } = await setUp(t);
  const rows = ['"Stop" he said', '7"', '"open', 'shut"', '"both"'].map((text) => [text, 'x']);
  const tsv = (some: readonly string[][]) => some.map((row) => `${row.join('\t')}\n`).join('');
  const input = { table: '(a, b)', name: 'f.tsv' };
  await stores(rows.slice(0, 2), tsv(rows.slice(0, 2)), input);
  await refuses(/line 1: .*\.mode tabs.*\.separator/, tsv(rows.slice(2)), input);
  await stores([['a "b"\nc', 'x']], '"a ""b""\nc"\tx\n', { ...input, before: '.separator "\\t"' });
  await stores(rows, tsv(rows), { ...input, before: '.mode tabs' });
  const script = '.mode tabs\n.once FILE\nSELECT * FROM t;\nDELETE FROM t;\n.import FILE t';
  assert.deepEqual((await shell(script)).rows, rows);
});

test('scripts and CSV are read in each encoding, and .once --bom writes a mark', async (t) => {
  const { sql, shell, stores, refuses } = await setUp(t);
  for (const encode of Object.values(encodings)) {
    await stores([['é€']], encode('name\r\né€\r\n'));
    await sql('DELETE FROM t');
    const { rows } = await shell('.read FILE', 'f.sql', encode("INSERT INTO t VALUES ('é€');\r\n"));
    assert.deepEqual(rows, [['é€']]);
  }
  const { path } = await shell('.mode csv\n.once --bom FILE\nSELECT * FROM t;');
  assert.equal(readFileSync(path, 'utf8'), '\ufeff"é€"\r\n');
  await refuses(/line 3: .*iconv -f WINDOWS-1252/, Buffer.from('name\na\né\n', 'latin1'));
});

test('a script in another encoding, or whose comment would hide lines, does not begin', async (t) => {
  const { stores, shell } = await setUp(t);
  const rows = [['1'], ['2']];
  await stores(rows, 'id\n1\n2\n');
  for (const [script, cause] of [
    [Buffer.from("DELETE FROM t;\nSELECT 'é';\n", 'latin1'), /line 2 is not valid UTF-8/],
    ['DELETE FROM t -- only one\rWHERE id = 1;\r', /line 1 ends with a carriage return/],
  ] as const) {
    const result = await shell('.read FILE', 'f.sql', script);
    assert.deepEqual([result.hasFailed, result.rows], [true, rows]);
    assert.match(result.messages, cause);
  }
  const { rows: left } = await shell("DELETE FROM t\rWHERE id IN (1, '--\r'); -- one\r\n");
  assert.deepEqual(left, [['2']]);
});

test('a random table, saved in any way, is imported unchanged or refused', async (t) => {
  const { load } = await setUp(t);
  const unit = fc.constantFrom(...'ab1 ,;|\t"\n.é€'.split(''), '😀', '\r\n');
  const tables = fc.integer({ min: 1, max: 4 }).chain((length) => {
    const row = fc.array(fc.string({ unit, maxLength: 5 }), {
      minLength: length,
      maxLength: length,
    });
    return fc.array(
      row.filter((fields) => fields.some(Boolean)),
      { minLength: 1, maxLength: 5 },
    );
  });
  const saving = fc.record({
    rows: tables,
    separator: fc.constantFrom(',', ';', '\t', '|'),
    lineEnd: fc.constantFrom('\n', '\r\n', '\r'),
    encode: fc.constantFrom(...Object.values(encodings)),
    quotesAll: fc.boolean(),
    hasFinalEnd: fc.boolean(),
    hasUsualName: fc.boolean(),
    exists: fc.boolean(),
  });
  let importedCount = 0;
  const numRuns = 400;
  const property = fc.property(saving, async ({ rows, separator, lineEnd, ...how }) => {
    const headings = ['w', 'x', 'y', 'z'].slice(0, rows[0]?.length);
    const quote = (field: string) =>
      how.quotesAll || /["\r\n]/.test(field) || field.includes(separator)
        ? `"${field.replaceAll('"', '""')}"`
        : field;
    const lines = [headings, ...rows].map((row) => row.map(quote).join(separator));
    const text = lines.join(lineEnd) + (how.hasFinalEnd ? lineEnd : '');
    const usualName = { '\t': 'f.tsv', '|': 'f.txt' }[separator as string] ?? 'f.csv';
    const name = how.hasUsualName ? usualName : 'f.txt';
    const table = how.exists ? `(${headings.join(' TEXT,')} TEXT)` : '';
    const result = await load(how.encode(text), { name, table, options: '--empty-text' });
    const expected = result.hasFailed ? rows.slice(0, result.rows.length) : rows;
    assert.deepEqual(result.rows, expected, `${JSON.stringify(text)}: ${result.messages}`);
    if (!result.hasFailed) importedCount += 1;
  });
  await fc.assert(property, { numRuns });
  assert.ok(importedCount > 0.7 * numRuns, `only ${importedCount} were imported`);
});
