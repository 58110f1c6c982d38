// Generates the end of docs/reference/sql.md from the tables in src/db/sql. Run this file with
// STOCKADE_UPDATE=1 after changing one.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { functionRuleOf, functionRules } from '#db/sql/functions.ts';
import { pragmaRuleOf, pragmaRules, type Treatment } from '#db/sql/pragmas.ts';
import { moduleRuleOf, moduleRules, type Rule, statementRules } from '#db/sql/statement-rules.ts';
import { noBindings, openEngine } from '#db/sqlite/connection.ts';

const labels: Readonly<Record<Treatment, string>> = {
  replicated: 'replicated',
  request: 'request-scoped',
  read: 'read-only',
  ignored: 'no effect',
  refused: 'refused',
};

const table = (header: readonly string[], rows: readonly (readonly string[])[]): string =>
  [header, header.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n');

const formatNames = (names: readonly string[]): string =>
  names.map((name) => `\`${name}\``).join(', ');

const tableOf = (rules: readonly Rule[]): string =>
  table(
    ['Name', 'Class', 'Note'],
    rules.map(({ names, treatment, note }) => [formatNames(names), labels[treatment], note]),
  );

const pragmaTable = table(
  ['Name', 'Without an argument', 'With an argument', 'Note'],
  pragmaRules.map(({ names, bare, withArgument, alwaysOff, note }) => [
    formatNames(names),
    labels[bare],
    alwaysOff === true ? 'ON is refused' : labels[withArgument],
    note,
  ]),
);

const marker = '<!-- Generated from here on by test/db/sql/reference.test.ts. Do not edit. -->\n';

const generated = `
## Statements

${tableOf(statementRules)}

## Pragmas

An unknown pragma has no effect, as in SQLite. Read-only pragmas also work as table-valued functions.

${pragmaTable}

## Functions

${tableOf(functionRules)}

## Virtual tables

${tableOf(moduleRules)}
`;

test('docs/reference/sql.md is up to date', () => {
  const file = new URL('../../../docs/reference/sql.md', import.meta.url);
  const [introduction = ''] = readFileSync(file, 'utf8').split(marker);
  const page = `${introduction}${marker}${generated}`;
  if (process.env['STOCKADE_UPDATE'] === '1') writeFileSync(file, page);
  assert.equal(readFileSync(file, 'utf8'), page);
});

test('every pragma, function and module of SQLite is classified', (t) => {
  const engine = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
  t.after(() => engine.close());
  for (const [list, ruleOf] of [
    ['pragma_list', pragmaRuleOf],
    ['function_list', functionRuleOf],
    ['module_list', moduleRuleOf],
  ] as const) {
    const names = engine
      .prepare(`PRAGMA ${list}`)
      .all(noBindings, false)
      .map(([name]) => String(name));
    assert.ok(names.length > 0);
    assert.deepEqual(
      names.filter((name) => ruleOf(name) === undefined),
      [],
    );
  }
});
