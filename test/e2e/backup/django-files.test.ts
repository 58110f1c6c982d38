// A file or a dump of Django's own backend leads to the command that copies a project.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileOf } from '#test/db/load/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster } from '#test/harness/cluster.ts';

test('a load of a Django database', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const run = (...args: readonly string[]) =>
    cluster.command([...args, '--data', cluster.directory]);
  /** A database file, and its dump. */
  const inputsWith = (columns: string, rows = '') => {
    const sql = `CREATE TABLE django_migrations (id); CREATE TABLE author (${columns}); ${rows}`;
    const dump = join(temporaryDirectory(t), 'dump.sql');
    writeFileSync(dump, `PRAGMA foreign_keys=OFF;\nBEGIN;\n${sql}\nCOMMIT;\n`);
    const file = fileOf(t, (database) => {
      for (const name of ['regexp', 'django_date_extract'])
        database.function(name, { deterministic: true, varargs: true }, () => 1);
      database.exec(sql);
    });
    return [file, dump] as const;
  };
  const check = String.raw`name CHECK (name REGEXP '^\w+$')`;

  await t.test("that calls Django's functions names the command", async () => {
    for (const input of inputsWith("born, year AS (django_date_extract('year', born)) STORED")) {
      const { stderr } = await run('restore', input, '--force').expectExit(1);
      assert.match(stderr, /manage\.py copydata/);
    }
  });

  await t.test('stops at a pattern that differs, and names it', async () => {
    const [withRow] = inputsWith(check, "INSERT INTO author VALUES ('Zoë');");
    for (const input of [withRow, ...inputsWith(check)]) {
      const { stderr } = await run('restore', input, '--force').expectExit(1);
      assert.match(stderr, /'\^\\w\+\$' of author.*manage\.py copydata.*--allow python-patterns/s);
    }
    const tables = "SELECT count(*) FROM sqlite_schema WHERE name = 'author'";
    assert.deepEqual(await cluster.query(0, tables), [[0]]);
  });

  await t.test('goes on if that is allowed, and its backup then needs no option', async () => {
    const [file] = inputsWith(check, "INSERT INTO author VALUES ('Ada');");
    await run('restore', file, '--force', '--allow', 'python-patterns').expectExit();
    const backup = join(temporaryDirectory(t), 'backup.sqlite');
    await run('backup', backup).expectExit();
    await run('restore', backup, '--force').expectExit();
    assert.deepEqual(await cluster.query(0, 'SELECT name FROM author'), [['Ada']]);
  });
});
