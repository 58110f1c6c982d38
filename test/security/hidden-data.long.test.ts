// What a view hides makes no difference to a user who was granted only the view.
import assert from 'node:assert/strict';
import { constants } from 'node:sqlite';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { messageOf } from '#base/errors.ts';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import { type AuthorizerCall, SchemaDb } from '#db/authorizer/schema-database.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import { TableRules } from '#security/auth/table-rules.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import {
  barrier,
  rowsOfEach,
  statement,
  statementsWithWordsOfViews,
  tablesSql,
  viewQueries,
} from './view-statements.ts';

const open = (queries: typeof viewQueries): Database.Database => {
  const views = Object.entries(queries).map(([name, query]) => `CREATE VIEW ${name} AS ${query};`);
  return new Database(':memory:').exec(tablesSql + views.join(''));
};

const schemaOf = (queries: typeof viewQueries) =>
  open(queries)
    .prepare<[], SchemaObject>('SELECT type, name, sql FROM sqlite_schema WHERE sql NOTNULL')
    .all();

const files = rowsOfEach.map((rows) => open(viewQueries).exec(rows).serialize());
const statements = [
  ...(await fc.sample<string>(statement, {
    numRuns: isFullSize ? 100_000 : 3000,
    plugins: [fc.unbiased()],
  })),
  ...statementsWithWordsOfViews,
];

/** A new connection undoes earlier writes, and makes the numbers of cursors easy to guess. */
const outcomesOf = (text: string): readonly string[] =>
  files.map((file) => {
    const database = new Database(file);
    try {
      const rows = database.prepare(text).raw().all();
      return `rows: ${rows
        .map((row) => JSON.stringify(row))
        .sort()
        .join()}`;
    } catch (error) {
      return `error: ${messageOf(error)}`;
    } finally {
      database.close();
    }
  });

/** Returns the text that may run. A refusal depends only on the schema, so it reveals nothing. */
type Policy = (text: string) => string | undefined;

/** The real authorizer and rules, for views that the authorizer believes to have these queries. */
const policyFor = (queries: typeof viewQueries): Policy => {
  const authorizer = new Authorizer(schemaOf(queries));
  // `person` is a table, which a grant must not match.
  const views = [...Object.keys(queries), 'person'];
  const rules = new TableRules(['mine', 'notes', 'codes'], ['mine'], { views });
  return (text) => {
    const [result] = authorizer.authorize({ texts: [text], views, doubleQuotedStrings: true });
    if (result?.kind !== 'allowed' || rules.deniedAction(result) !== undefined) return undefined;
    return result.instead ?? text;
  };
};

/** Allows a statement if it trusts every read that SQLite's callback reports. */
const policyTrusting = (isHarmless: (read: AuthorizerCall) => boolean): Policy => {
  const schemaDb = new SchemaDb(schemaOf(viewQueries));
  return (text) => {
    const { kind } = schemaDb.prepare(text, (call) =>
      call.action !== constants.SQLITE_READ || isHarmless(call)
        ? undefined
        : { reason: '', hint: '' },
    );
    return kind === 'prepared' ? text : undefined;
  };
};

test('AZ-21 databases that differ only in hidden data give the same rows and errors', (t) => {
  const authorize = policyFor(viewQueries);
  const counts = { refused: 0, rows: 0, errors: 0 };
  for (const text of statements.map(authorize)) {
    if (text === undefined) {
      counts.refused += 1;
      continue;
    }
    const [first, second] = outcomesOf(text);
    assert.equal(first, second, text);
    counts[first?.startsWith('rows') ? 'rows' : 'errors'] += 1;
  }
  t.diagnostic(JSON.stringify({ ...counts, distinct: new Set(statements).size }));
  for (const count of Object.values(counts)) assert.ok(count > statements.length / 20);
});

const weakened: readonly (readonly [fault: string, attack: RegExp, policy: Policy])[] = [
  [
    "the callback's name of a view is trusted",
    /^WITH staff .*secret AS name/,
    policyTrusting(({ first, source }) =>
      [first, source].some((name) => /^(?:staff|holder|mine)$/.test(name ?? '')),
    ),
  ],
  [
    "the callback's names of columns are trusted",
    /account NATURAL JOIN/,
    policyTrusting(({ first, second }) => first === 'account' && second !== 'secret'),
  ],
  [
    'a filter needs no barrier',
    /unguarded/,
    policyFor({ ...viewQueries, unguarded: viewQueries.staff }),
  ],
  [
    'a view of a view needs none',
    /wrapped/,
    policyFor({ ...viewQueries, wrapped: `${viewQueries.wrapped} ${barrier}` }),
  ],
  [
    'a view may read a virtual table',
    /highlight/,
    policyFor({ ...viewQueries, titles: viewQueries.staff }),
  ],
  ['a view may say TRUE', /FROM listed/, policyFor({ ...viewQueries, listed: viewQueries.staff })],
  [
    'a view may say FALSE',
    /FROM unhidden/,
    policyFor({ ...viewQueries, unhidden: viewQueries.staff }),
  ],
  [
    'a view may read one that says TRUE',
    /FROM relisted/,
    policyFor({ ...viewQueries, relisted: viewQueries.staff }),
  ],
];

for (const [fault, attack, authorize] of weakened) {
  test(`the same statements find a leak if ${fault}`, (t) => {
    const leak = statements
      .values()
      .filter((text) => attack.test(text))
      .map(authorize)
      .find((text) => text !== undefined && new Set(outcomesOf(text)).size > 1);
    t.diagnostic(leak ?? assert.fail('no statement tells the databases apart'));
  });
}
