// What `.import` takes for a row, which line it blames, and that it reads the shell's own exports.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { progressReporter } from '#cli/shell/import-csv.ts';
import { quoteString } from '#db/sql/names.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { setUp } from './import-fixture.ts';

const table = '(id, name, city)';
const ada = ['1', 'Ada', 'Bonn'];

for (const user of ['admin', 'only-execute'])
  test(`a record that is too narrow stops an import by ${user}, and a blank line does not`, async (t) => {
    const { load, stores } = await setUp(t, user);
    for (const [headings, line] of [
      ['', 3],
      ['id,name,city\n', 4],
    ] as const) {
      const { hasFailed, rows, messages } = await load(`${headings}1,Ada,Bonn\n\n2,Bo`, { table });
      assert.deepEqual([hasFailed, rows], [true, [ada]]);
      assert.match(messages, new RegExp(`line ${line}: it has 2 fields instead of 3`));
    }
    await stores([ada, ada], '\n1,Ada,Bonn\n \n\n1,Ada,Bonn\n\n', { table });
    await stores([['1', 'Ada', null]], 'id,name\n1,Ada\n', { table });
  });

test('a line break in a quoted field counts, whatever ends the lines', async (t) => {
  const { load } = await setUp(t);
  for (const end of ['\n', '\r\n', '\r']) {
    const { messages } = await load(['a,b', '1,"x', 'y"', '2', ''].join(end));
    assert.match(messages, /line 4: it has 1 field instead of 2.*\n.*--skip 2 --empty-text/);
  }
});

test('an empty row before others needs a choice, and those at the end are no data', async (t) => {
  const { load, stores } = await setUp(t);
  const file = 'id,name,city\n1,Ada,Bonn\n,,\n1,Ada,Bonn\n';
  const { hasFailed, rows, messages } = await load(file, { table });
  assert.deepEqual([hasFailed, rows], [true, [ada]]);
  assert.match(messages, /line 3: .*--empty-rows keep.*--empty-rows skip/);
  assert.doesNotMatch(messages, /left out/);
  const afterBlank = await load('1,Ada,Bonn\n\n1,Ada,Bonn\n,,\n,,\n1,Ada,Bonn\n', { table });
  assert.match(afterBlank.messages, /line 4: .*left out 1 empty row; to continue/s);
  await stores([ada, [null, null, null], ada], file, { table, options: '--empty-rows keep' });
  await stores([ada, ada], file, { table, options: '--empty-rows skip' });
  await stores([ada, ada], file, { table: '(id NOT NULL, name, city)' });
  const atEnd = await stores([ada], '1,Ada,Bonn\n,,\n,,\n', { table });
  assert.match(atEnd.messages, /left out 2 empty rows \(--empty-rows keep/);
  assert.match((await load('a\n\nb\n', { table: '(name)' })).messages, /line 2: .*--empty-rows/);
});

test('a column of numbers takes an ISO date or time, and other text with an option', async (t) => {
  const { stores, refuses } = await setUp(t);
  const input = { table: '(at NUMERIC)' };
  const times = ['2026-04-05', '2026-04-05 12:30', '2026-04-05T12:30:00.5+02:00', '12:30:00'];
  await stores(
    times.map((time) => [time]),
    times.join('\n'),
    input,
  );
  for (const text of ['N/A', '2026-13-05', '04/05/2026'])
    await refuses(/line 1: .*--allow-text/, text, input);
  await stores([['N/A'], [2]], 'N/A\n2\n', { ...input, options: '--allow-text' });
  await refuses(/usage: \.import/, '1', { ...input, options: '--allow-all' });
});

test('a first row with one value is a row, unless headings follow', async (t) => {
  const { stores, refuses } = await setUp(t);
  await stores([['Ada', null, null], ada], 'Ada,,\n1,Ada,Bonn\n', { table, options: '--csv' });
  for (const headings of ['id,name,city', 'id,name,town'])
    await refuses(/line 1: .*title.*--skip 1/, `Report,,\n${headings}\n1,Ada,Bonn\n`, { table });
});

test('an empty field is NULL where the column allows it, and an empty text is no reference', async (t) => {
  const { sql, stores, refuses } = await setUp(t);
  await sql('CREATE TABLE p(k TEXT PRIMARY KEY)');
  const input = { table: '(a, b TEXT NOT NULL, c TEXT REFERENCES p)' };
  const file = ',x,\n"",,""\n';
  const second = ['', '', null];
  await stores([[null, 'x', null], second], file, input);
  await stores([['', 'x', null], second], file, { ...input, options: '--empty-text' });
  await stores([[null, '-', null]], '-,"-",-\n', { ...input, before: '.nullvalue -' });
  await refuses(/line 1: .*no row of p has k = ''/, '1,\n', {
    table: '(a, c TEXT NOT NULL REFERENCES p)',
  });
});

test('a parent may come after its child, and an orphan is named with its line and key', async (t) => {
  const { sql, load, shell } = await setUp(t);
  const staff = { table: '(id INTEGER PRIMARY KEY, name TEXT, boss INTEGER REFERENCES t)' };
  const lastIsBoss = (length: number) =>
    Array.from({ length }, (_, at) => `${at + 1},x,${length}\n`).join('');
  const near = await load(lastIsBoss(5000), staff);
  assert.deepEqual([near.hasFailed, near.rows.length], [false, 5000], near.messages);
  await sql('UPDATE t SET boss = NULL');
  const far = await load(lastIsBoss(10_000), staff);
  assert.match(far.messages, /line 1: .*id = '10000'.*PRAGMA foreign_keys = OFF/);
  const script = 'PRAGMA foreign_keys = OFF;\n.import FILE t';
  assert.equal((await shell(script, 'f.csv', lastIsBoss(10_000))).rows.length, 10_000);
  await sql('UPDATE t SET boss = NULL');

  const start = 'id,name,boss\n1,a,3\n2,b,3\n3,c,\n';
  for (const before of ['', 'BEGIN;']) {
    const { messages } = await load(`${start}4,d,99\n5,e,1\n`, { ...staff, before });
    assert.match(messages, /line 5: FOREIGN KEY .*no row of t has id = '99', for boss\n.*--skip 4/);
    if (before === '') {
      assert.match((await load(`${start}2,d,1\n`, staff)).messages, /line 5: UNIQUE/);
      assert.match((await load('1,a,3\n2,b\n3,c,\n', staff)).messages, /line 2: it has 2 fields/);
    }
  }
});

test('an orphan of another table is named, also with a deferred key of two columns', async (t) => {
  const { sql, load } = await setUp(t);
  await sql(
    'CREATE TABLE p(a INTEGER, b TEXT, PRIMARY KEY (a, b))',
    "INSERT INTO p VALUES (1, 'x')",
  );
  for (const timing of ['', 'DEFERRABLE INITIALLY DEFERRED']) {
    const child = `(c INTEGER, d TEXT, FOREIGN KEY (c, d) REFERENCES p ${timing})`;
    const { rows, messages } = await load('1,x\n1,x\n1,y\n1,x\n', { table: child });
    assert.equal(rows.length, 2);
    assert.match(messages, /line 3: .*no row of p has a = '1' and b = 'y', for c, d/);
  }
});

test('spaces after commas and commas at the ends give the clean table', async (t) => {
  const { stores, refuses, load } = await setUp(t);
  for (const input of [{}, { table }]) {
    for (const file of [
      'id, name, city\n1, Ada, Bonn\n',
      '"id", "name", "city"\n1, "Ada", "Bonn"\n',
      'id, name, city\n1,"Ada", Bonn\n',
      'id,name,city,\n1,Ada,Bonn,\n,,,\n',
      'id; name; city; \r\n1; Ada; Bonn; \r\n',
    ])
      assert.deepEqual((await stores([ada], file, input)).columns, ['id', 'name', 'city']);
    await refuses(/line 2: .*separator at its end/, 'id,name,city\n1,Ada,Bonn,\n', input);
    await refuses(/no tabs.*\.separator ","/, 'id,name,city\n1,Ada,Bonn\n', {
      ...input,
      name: 'f.tsv',
    });
  }
  await stores([ada, ada], '1,Ada,Bonn,\n1,Ada,Bonn,\n', { table });
  await stores([['1', ' Ada', 'Bonn']], '1, Ada,Bonn\n', { table });
  await refuses(/line 1: it has 4 fields/, '1,Byron,Ada,\n2,Bo,Bonn\n', { table });
  const { messages } = await load(`${'1,Ada,Bonn,\n'.repeat(30)}2,Bo,Jr,Bonn\n`, { table });
  assert.match(messages, /line 31: its field 4 has a value but no column/);
});

const texts = fc
  .string({ unit: fc.constantFrom(...'ab1 ,;|\t"\'\n\r.é'.split(''), '😀', 'NULL'), maxLength: 4 })
  .map(quoteString);
/** A product, because SQLite may round a real in SQL text. */
const reals = fc.oneof(
  fc
    .tuple(fc.maxSafeInteger(), fc.integer({ min: -1000, max: 960 }))
    .map(([digits, exponent]) => `${digits} * pow(2, ${exponent})`),
  fc.integer().map((cents) => `${cents} / 100.0`),
  fc.constantFrom('9e999', '-9e999', '1764061200.123456'),
);
const dates = fc.constantFrom("'2026-04-05'", "'2026-04-05 12:30:00'", "'12:30'");
const integers = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(String);

/** The values of each kind of column, as SQL. */
const valuesByType: Readonly<Record<string, fc.Arbitrary<string>>> = {
  TEXT: texts,
  INTEGER: integers,
  REAL: reals,
  NUMERIC: fc.oneof(integers, reals, dates),
  DATE: dates,
  BLOB: fc.uint8Array({ maxLength: 3 }).map((bytes) => `x'ff${bytes.toHex()}'`),
  'TEXT REFERENCES p': fc.constantFrom("'a'", "''"),
  'AS (1 + 1)': fc.constant(''),
};

const tables = fc
  .tuple(
    fc.constantFrom(...Object.keys(valuesByType).slice(0, -1)),
    fc.array(fc.constantFrom(...Object.keys(valuesByType)), { maxLength: 3 }),
  )
  .chain(([first, others]) => {
    const types = [first, ...others];
    const values = types
      .filter((type) => !type.startsWith('AS'))
      .map((type) => fc.option(valuesByType[type] ?? texts, { nil: 'NULL', freq: 3 }));
    const rows = fc.array(fc.tuple(...values), { minLength: 1, maxLength: 6 });
    return fc.record({ types: fc.constant(types), rows, headers: fc.constantFrom('on', 'off') });
  });

for (const style of ['sqlite3', 'stockade'] as const)
  test(`a random table that is exported in the style ${style} is imported unchanged`, async (t) => {
    const { sql, shell } = await setUp(t, 'admin', style);
    await sql('CREATE TABLE p(k TEXT PRIMARY KEY)', "INSERT INTO p VALUES ('a'), ('')");
    const property = fc.property(tables, async ({ types, rows, headers }) => {
      const columns = types.map((type, at) => `c${at} ${type}`).join();
      const made = await sql(
        ...['t', 'source'].flatMap((name) => [
          `DROP TABLE IF EXISTS ${name}`,
          `CREATE TABLE ${name}(${columns})`,
        ]),
        `INSERT INTO source VALUES ${rows.map((row) => `(${row.join()})`).join()}`,
      );
      assert.equal(made.results.at(-1).rows_affected, rows.length);
      const option = rows.some((row) => row.every((it) => it === 'NULL'))
        ? '--empty-rows keep'
        : '';
      const { path, hasFailed, messages } = await shell(
        `.mode csv\n.headers ${headers}\n.once FILE\nSELECT * FROM source;\n.import ${option} FILE t`,
      );
      const same = types.map(
        (_, at) => `a.c${at} IS b.c${at} AND typeof(a.c${at}) = typeof(b.c${at})`,
      );
      const { results } = await sql(
        `SELECT count(*), sum(${same.join(' AND ')}) FROM source a FULL JOIN t b ON a.rowid = b.rowid`,
      );
      assert.deepEqual(
        [hasFailed, results[0].values],
        [false, [[rows.length, rows.length]]],
        `${JSON.stringify(readFileSync(path, 'utf8'))}: ${messages}`,
      );
    });
    await fc.assert(property, { numRuns: 100 });
  });

test('progress is reported only when there is some', () => {
  const job = { rowCount: 0 };
  const lines: string[] = [];
  const tick = progressReporter(job, (line) => lines.push(line));
  for (const count of [0, 0, 500, 500, 900]) {
    job.rowCount = count;
    tick();
  }
  assert.deepEqual(lines, ['importing: 500 rows so far', 'importing: 900 rows so far']);
});

test('a title, spaces and separators at the end are recognized only as the guide says', async (t) => {
  const { load, stores } = await setUp(t);
  const input = { table: '(a, b, c TEXT)' };
  assert.equal((await load('Report,,\nFirst,Second,Third\n1,2,3', input)).rows.length, 3);
  const { rows } = await load('a, b, c\n1, x, y\n2,p,q', input);
  assert.deepEqual(rows[0], ['1', ' x', ' y']);
  await stores([['1', 'x', 'y']], 'a,b,c,\n1,x,y,\n', input);
  assert.match((await load('a,b,c\n1,x,y,\n', input)).messages, /line 2: it has 4 fields/);
});
