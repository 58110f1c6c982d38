// The node process must not load SQLite, which it does not need and which would slow startup.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';

test('the node process does not load SQLite', async () => {
  const engines = (): number =>
    Object.keys(createRequire(import.meta.url).cache).filter((path) => /better-sqlite3/.test(path))
      .length;
  await import('#server/server.ts');
  assert.equal(engines(), 0);
  await import('#db/sqlite/connection.ts');
  assert.ok(engines() > 0, 'control: loading SQLite is detected');
});
