// Checks drizzle-kit's generate, migrate and push with the dialect `turso`. Arguments: URL TOKEN.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
// @ts-expect-error run.mjs installs this package next to a copy of this file.
import { createClient } from '@libsql/client';

const [url, authToken] = process.argv.slice(2);
const db = createClient({ url, authToken });
/** @param {string} sql */
const rows = async (sql) =>
  (await db.execute(sql)).rows.map((/** @type {ArrayLike<unknown>} */ row) => Array.from(row));

const config = {
  dialect: 'turso',
  schema: './schema.mjs',
  out: './migrations',
  tablesFilter: ['project', 'ticket'],
  dbCredentials: { url, authToken },
};
writeFileSync('drizzle.config.json', JSON.stringify(config));

/** Each version changes the columns of a parent and of its child. */
const [firstVersion, secondVersion] = [
  { name: 'text()', state: 'text()', points: 'text()', owner: 'integer()' },
  {
    name: "text().notNull().default('new')",
    state: "text().notNull().default('open')",
    points: 'integer()',
    owner: 'integer().references(() => project.id)',
  },
];

/**
 * @param {Record<'name' | 'state' | 'points' | 'owner', string>} columns
 * @param {string[]} commands
 */
const drizzleKit = ({ name, state, points, owner }, ...commands) => {
  writeFileSync(
    'schema.mjs',
    `import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core';
    export const project = sqliteTable('project', { id: integer().primaryKey(), name: ${name}.unique() });
    export const ticket = sqliteTable('ticket', {
      project: integer().references(() => project.id, { onDelete: 'cascade' }),
      state: ${state}, points: ${points}, owner: ${owner},
    });`,
  );
  for (const command of commands)
    execFileSync('node_modules/.bin/drizzle-kit', command.split(' '), { stdio: 'inherit' });
};

for (const commands of [['generate', 'migrate'], ['push --force']]) {
  drizzleKit(firstVersion, ...commands);
  await db.batch([
    "INSERT INTO project VALUES (1, 'a')",
    "INSERT INTO ticket VALUES (1, 'done', '5', 1)",
  ]);
  drizzleKit(secondVersion, ...commands);
  await db.execute('INSERT INTO ticket(project) VALUES (1)');
  assert.deepEqual(await rows('SELECT state, points FROM ticket'), [
    ['done', 5],
    ['open', null],
  ]);
  await assert.rejects(db.execute('INSERT INTO project VALUES (2, NULL)'), /NOT NULL/);
  await assert.rejects(db.execute('INSERT INTO ticket(owner) VALUES (9)'), /FOREIGN KEY/);
  await db.executeMultiple(
    'DROP TABLE ticket; DROP TABLE project; DROP TABLE IF EXISTS __drizzle_migrations',
  );
  rmSync('migrations', { recursive: true, force: true });
}
db.close();
process.stdout.write('drizzle-kit: all checks passed\n');
