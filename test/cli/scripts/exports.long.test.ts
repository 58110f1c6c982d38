// The exports and migration files of other programs, short and long, with foreign keys on.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, test } from 'node:test';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { smallRequestLimits } from '#test/http/local-load.ts';
import { expectationOf } from './oracle.ts';
import { openTarget } from './target.ts';

const target = await openTarget({ after }, true, { requestLimits: smallRequestLimits });

const onCopy = async (text: string) => {
  const response = await target.send('/db/load?plan=copy', text);
  return response.includes('"error"') ? response : undefined;
};

const contentAfter = (...texts: readonly string[]) =>
  expectationOf(texts, [], { foreignKeys: false, hasLastingDeferral: false }).states[0]?.content;

const sizes = [smallRequestLimits.statementsMax / 2, smallRequestLimits.statementsMax + 1];
/** More than one step holds. */
const rowsInTwoSteps = 10_500;

/** Each row refers to the last of its `span` rows. */
const staff = (rows: number, span = rows): readonly string[] => [
  'CREATE TABLE staff(id INTEGER PRIMARY KEY AUTOINCREMENT, boss REFERENCES staff ON DELETE CASCADE)',
  'CREATE INDEX bosses ON staff(boss)',
  ...Array.from({ length: rows }, (_, at) => {
    const boss = Math.min(rows, (Math.floor(at / span) + 1) * span);
    return `INSERT INTO staff VALUES(${at + 1},${boss})`;
  }),
];

const assertLoads = async (
  text: string,
  expected: string | undefined,
  loads: readonly ((text: string) => Promise<string | undefined>)[],
  setup: readonly string[] = ['CREATE TABLE old(a)'],
): Promise<void> => {
  for (const load of loads) {
    await target.reset(setup);
    assert.equal(await load(text), undefined);
    assert.ok((await target.content()) === expected, `${load.name} gives other content`);
  }
};

test('a dump of sqlite3 loads in every way', requires('sqlite3'), async () => {
  for (const rows of [...sizes, rowsInTwoSteps]) {
    const sql = `${staff(rows).join(';')};`;
    const text = execFileSync('sqlite3', { input: `${sql}\n.dump`, maxBuffer: 2 ** 26 }).toString();
    const expected = contentAfter('CREATE TABLE old(a)', sql);
    await assertLoads(text, expected, [target.restore, onCopy, target.restoreInSteps]);
  }
});

const d1Export = (rows: number): string =>
  [
    'PRAGMA defer_foreign_keys=TRUE',
    ...staff(rows),
    'DELETE FROM sqlite_sequence',
    `INSERT INTO "sqlite_sequence" VALUES('staff',${rows});`,
  ].join(';\n');

test("an export in D1's form loads, although rows come before their parents", async () => {
  for (const rows of sizes) {
    const expected = contentAfter('CREATE TABLE old(a)', ...staff(rows));
    await assertLoads(d1Export(rows), expected, [target.restore, onCopy, target.restoreInSteps]);
  }
});

test('the advice about foreign keys makes a failed import succeed', async () => {
  // As Python's iterdump() writes: by name, and with no pragma.
  const child = ['CREATE TABLE a(id REFERENCES b)', 'INSERT INTO a VALUES(1)'];
  const parent = ['CREATE TABLE b(id INTEGER PRIMARY KEY)', 'INSERT INTO b VALUES(1)'];
  const short = ['BEGIN TRANSACTION', ...child, ...parent, 'COMMIT'].join(';\n');
  for (const load of [target.restore, onCopy, target.restoreInSteps]) {
    await target.reset(['CREATE TABLE old(a)']);
    assert.match((await load(short)) ?? '', /line 3 .*PRAGMA foreign_keys=OFF;\\?" at the top/);
    assert.equal(await load(`PRAGMA foreign_keys=OFF;\n${short}`), undefined);
  }
  const late = [...staff(rowsInTwoSteps, 1), ...child, ...parent];
  const lines = ['BEGIN', ...late, 'COMMIT'].map((sql) => `${sql};`);
  await target.reset(['CREATE TABLE old(a)']);
  const error = (await target.restoreInSteps(lines.join('\n'))) ?? '';
  const [, advice = '', line, point] =
    /put "(.*)" before statement \d+, on line (\d+).*--resume ([\w-]+)/.exec(error) ??
    assert.fail(error);
  const edited = lines.toSpliced(Number(line) - 1, 0, advice).join('\n');
  assert.equal(await target.restoreInSteps(edited, point), undefined);
  assert.ok((await target.content()) === contentAfter('CREATE TABLE old(a)', ...late));
});

test('--replace is advised only for a dump that it accepts', async () => {
  await target.reset(staff(1));
  assert.match((await target.restore(`BEGIN; ${staff(1).join(';')}; COMMIT`)) ?? '', /--replace/);
  assert.match((await target.restore(d1Export(1))) ?? '', /already exists(?!.*--replace)/s);
});

test("Prisma's file for a rebuilt parent keeps the children in every way", async () => {
  const setup = [
    'CREATE TABLE "User"(id INTEGER PRIMARY KEY); INSERT INTO "User" VALUES(1)',
    'CREATE TABLE "Post"(author REFERENCES "User" ON DELETE CASCADE); INSERT INTO "Post" VALUES(1)',
  ];
  const text = `-- RedefineTables
    PRAGMA defer_foreign_keys=ON;
    PRAGMA foreign_keys=OFF;
    CREATE TABLE "new_User"(id INTEGER PRIMARY KEY, name TEXT NOT NULL DEFAULT '');
    INSERT INTO "new_User" ("id") SELECT "id" FROM "User";
    DROP TABLE "User";
    ALTER TABLE "new_User" RENAME TO "User";
    CREATE INDEX "User_name_idx" ON "User"("name");
    PRAGMA foreign_keys=ON;
    PRAGMA defer_foreign_keys=OFF;`;
  const loads = [target.restore, onCopy, target.restoreInSteps, target.shell];
  await assertLoads(text, contentAfter(...setup, text), loads, setup);
});

test('a refused DROP ends with its own advice, whichever command has sent it', async () => {
  const [parent, child] = ['organization_memberships', 'organization_membership_invitations'];
  await target.reset([
    `CREATE TABLE ${parent}(id INTEGER PRIMARY KEY)`,
    `CREATE TABLE ${child}(id REFERENCES ${parent} ON DELETE CASCADE)`,
    ...[parent, child].map((table) => `INSERT INTO ${table} VALUES (1)`),
  ]);
  // It begins like a dump, as the files of drizzle-kit do.
  const drop = `PRAGMA foreign_keys=OFF;\nPRAGMA foreign_keys=ON;\nDROP TABLE ${parent};\n`;
  // If the parent does not come back, the advice to empty it would only lead to this refusal.
  assert.match((await target.restore(drop)) ?? '', /the load is refused: .*no such table/);
  const text = `${drop}CREATE TABLE ${parent}(id INTEGER PRIMARY KEY, name);\n`;
  for (const send of [target.restore, target.restoreInSteps, target.shell]) {
    const error = (await send(text)) ?? '';
    assert.ok(error.includes(`first run DELETE FROM "${parent}"`), error);
    assert.doesNotMatch(error, /\.restore/);
  }
});
