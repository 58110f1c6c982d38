// Which files of a directory are migrations, and which of their SQL runs.
import assert from 'node:assert/strict';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { readMigrations, scriptOf } from '#cli/migrations/migration.ts';
import { readScript } from '#db/load/read-script.ts';
import { encodings } from '#test/support/encodings.ts';
import { directoryWith } from './support.ts';

const empty = (...names: readonly string[]) => Object.fromEntries(names.map((name) => [name, '']));

test('the layouts of common tools give their up files, in the order of their numbers', (t) => {
  const layouts: readonly (readonly [up: readonly string[], others: readonly string[]])[] = [
    [
      ['9_a.sql', '10-b.SQL', '011.sql'],
      ['9_a.sql~', '.9_a.sql.swp', '#9_a.sql#', '._9_a.sql'],
    ],
    [['1_a.sql'], ['1_a.sql.bak', '1_a.sql.orig', 'README.md', '.DS_Store', 'embed.go']],
    [
      ['1_a.up.sql', '2_drop_down.up.sql'],
      ['1_a.down.sql', '2_drop_down.down.sql'],
    ],
    [
      ['1_a_up.sql', '2_b.sql', '3.do.c.sql'],
      ['1_a_down.sql', '2_b.rollback.sql', '3.undo.c.sql'],
    ],
    [
      ['0000_a.sql', '0001_b.sql'],
      ['meta/_journal.json', 'meta/0000_snapshot.json'],
    ],
    [
      ['0_init/migration.sql', '20300131140509_b/migration.sql'],
      ['migration_lock.toml', '0_init/down.sql', '0_init/snapshot.json'],
    ],
    [['1900000000000000001_b.sql', '1900000000000000002_a.sql'], []],
  ];
  for (const [up, others] of layouts) {
    const directory = directoryWith(t, empty(...up, ...others));
    assert.deepEqual(
      readMigrations(directory).map(({ path }) => path),
      up.map((name) => join(directory, name)),
    );
  }
});

test('a file may be a link, as in a ConfigMap', (t) => {
  const directory = directoryWith(t, { '..data/1_a.sql': 'SELECT 1' });
  symlinkSync('..data/1_a.sql', join(directory, '1_a.sql'));
  assert.deepEqual(readMigrations(directory).map(scriptOf), ['SELECT 1']);
});

test('a layout that is not understood is refused, with the name at fault', (t) => {
  for (const [names, message] of [
    [['README.md'], /has no migrations/],
    [['1_a.sql', '01_b.sql'], /01_b.sql and 1_a.sql have the same number/],
    [['1_a.sql', '1_a copy.sql'], /the same number/],
    [['1_a.sql', 'seed.sql'], /seed.sql is SQL, but its name does not begin with a number/],
    [['V1__a.sql'], /V1__a.sql is SQL/],
    [['1_a.sql', 'down/1_a.sql'], /down has SQL/],
    [['1_a.sql', '2_fill.go'], /2_fill.go has a number, but is not a .sql file/],
    [['1_a.sql.txt'], /not a .sql file/],
    [['1_a/up.sql'], /1_a must have migration.sql/],
    [['1_a/migration.sql', '1_a/fill.sql'], /no other SQL file/],
    [['1_a.down.sql'], /has no up file/],
    [['1_a_down.sql'], /may be a down file/],
  ] as const)
    assert.throws(() => readMigrations(directoryWith(t, empty(...names))), message);
});

test('however a file is saved, it has the same SQL and checksum', (t) => {
  const text = "-- +goose Up\nINSERT INTO t VALUES ('Zoë\n');\n-- +goose Down\nDROP TABLE t;";
  const read = (content: Buffer) =>
    readMigrations(directoryWith(t, { '1.sql': content })).map((one) => [
      scriptOf(one),
      one.checksum,
    ]);
  const clean = read(Buffer.from(text));
  assert.equal(clean[0]?.[0], "-- +goose Up\nINSERT INTO t VALUES ('Zoë\n');\n\n");
  for (const encode of Object.values(encodings))
    assert.deepEqual(read(encode(`${text}\n\n`.replaceAll('\n', '\r\n'))), clean);
  assert.throws(() => read(Buffer.from(text, 'latin1')), /1.sql: line 2 is not valid UTF-8/);
  assert.throws(() => read(Buffer.from(text.replaceAll('\n', '\r'))), /carriage return alone/);
});

test('only up sections run, on their own lines', (t) => {
  const statementsOf = (text: string) =>
    readMigrations(directoryWith(t, { '1.sql': text })).flatMap((migration) =>
      Array.from(
        readScript([Buffer.from(scriptOf(migration))]),
        (one) => `${one.line} ${one.text}`,
      ),
    );
  for (const [up, down] of [
    ['-- +goose Up', '-- +goose Down'],
    ['--+goose up ', '  -- +goose  DOWN'],
    ['-- migrate:up transaction:false', '-- migrate:down'],
    ['-- +migrate Up notransaction', '-- +migrate Down'],
    ['-- Up', '-- Down'],
    ['-- Up Migration', '---- DOWN ----'],
  ]) {
    assert.deepEqual(statementsOf(`${up}\nSELECT 1;\n${down}\nSELECT 2;`), ['2 SELECT 1']);
    assert.deepEqual(statementsOf(`${down}\nSELECT 2;\n${up}\nSELECT 1;`), ['4 SELECT 1']);
  }
  assert.deepEqual(statementsOf("SELECT '\n-- migrate:down\n'; -- down\nSELECT 2"), [
    "1 SELECT '\n-- migrate:down\n'",
    '4 SELECT 2',
  ]);
  for (const [text, message] of [
    ['SELECT 1;\n-- +goose Down\nSELECT 2', /line 2 begins a down section, but no line/],
    ['SELECT 1;\n-- +goose Up\nSELECT 2', /SQL comes before it/],
    ['SELECT 1;\n---- create above / drop below ----\nSELECT 2', /line 2 .* not supported/],
    ['BEGIN;\nSELECT 1;', /1.sql: line 2 .* ends inside a transaction/],
  ] as const)
    assert.throws(() => statementsOf(text), message);
});

test('a comment that looks like the heading of a down section is refused, and prose is not', (t) => {
  const read = (text: string) => readMigrations(directoryWith(t, { '1.sql': text })).map(scriptOf);
  const [add, drop] = ['ALTER TABLE u ADD COLUMN e TEXT;', 'ALTER TABLE u DROP COLUMN e;'];
  for (const heading of [
    '-- Down (undo the above)',
    '-- ==== DOWN ====',
    '-- migrate down',
    '/* Down */',
    '-- Rollback',
    '-- ROLL BACK: remove e',
    '-- Undo the new column',
    '-- To revert, run this',
    '-- DOWN removes e',
    '-- MigrateDown',
    '-- Teardown',
    '-- Tear down',
    '-- 002_add_e.down.sql',
    '-- Add e (rollback)',
  ])
    for (const top of ['-- Up', '-- Adds e'])
      assert.throws(() => read(`${top}\n${add}\n${heading}\n${drop}`), /1.sql: line 3 looks like/);
  for (const [text, message] of [
    [`${add};\n/*\n * Down\n */\n${drop}`, /line 3 looks like/],
    [`${add} /* Down */ ${drop}`, /line 1 looks like/],
    [`/* Down */\n${drop}\n/* Up */\n${add}`, /line 1 looks like/],
  ] as const)
    assert.throws(() => read(text), message);
  for (const text of [
    ...[
      '-- prices go down by 5%',
      '-- prices go\n-- down by 5%',
      '-- Down payments are in cents',
      '-- There is no way to undo this',
      '-- DropTable',
      '/*\n  Warnings:\n\n  - The `undo` column on the `u` table would be dropped.\n*/',
      "SELECT '\n-- Rollback\n';",
      'CREATE TRIGGER a AFTER INSERT ON u BEGIN SELECT 1;\n-- undo\nSELECT 2; END;',
    ].map((middle) => `${add}\n${middle}\n${drop}`),
    `-- Revert the column of last week\n${drop}`,
    `${add}\n-- Rollback:\n-- ${drop}`,
  ])
    assert.deepEqual(read(text), [text]);
  assert.deepEqual(read(`-- Up\n${add}\n-- Down\n-- Undo\n${drop}`), [`-- Up\n${add}\n\n\n`]);
});
