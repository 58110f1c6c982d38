// The console splits statements as the shell does.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { splitSql } from '#cli/shell/split-sql.ts';
import { splitStatements } from '#http/console/split-statements.js';
import { fc } from '#test/seeded-fast-check.ts';

test('a semicolon in a string, name, comment or trigger does not end a statement', () => {
  const trigger = 'CREATE TRIGGER r AFTER INSERT ON t BEGIN DELETE FROM t; SELECT 1; END';
  assert.deepEqual(
    splitStatements(
      `SELECT ';' ; SELECT "a;b", [c;d], \`e;f\` -- ;\n; /* ; */ ${trigger};\nSELECT 'it''s;';;`,
    ),
    [`SELECT ';'`, 'SELECT "a;b", [c;d], `e;f` -- ;', trigger, `SELECT 'it''s;'`],
  );
});

test('empty text has no statements, and an unterminated token extends to the end', () => {
  assert.deepEqual(splitStatements(' ; -- only this\n;/* and this'), []);
  assert.deepEqual(splitStatements("SELECT 'a; b; c"), ["SELECT 'a; b; c"]);
});

test('any text is split as `stockade shell` splits it', () => {
  const words = ['SELECT', ' ', ';', "'", '"', '`', '[', ']', '--', '\n', '/*', '*/'];
  const extra = ['CREATE', 'TRIGGER', 'TEMP', 'BEGIN', 'END', 'é', "'x'", '$1', '\u{1f600}'];
  const texts = fc.array(fc.constantFrom(...words, ...extra), { maxLength: 40 });
  fc.assert(
    fc.property(texts, (parts) => {
      const sql = parts.join('');
      assert.deepEqual(
        splitStatements(sql),
        splitSql(sql).map(({ text }) => text),
      );
    }),
    { numRuns: 500 },
  );
});
