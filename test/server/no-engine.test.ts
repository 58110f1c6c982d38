// A start does not wait for the engine in the process that has no use for it.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';

test('the program of the node’s own process loads no engine', async () => {
  const engines = (): number =>
    Object.keys(createRequire(import.meta.url).cache).filter((path) => /better-sqlite3/.test(path))
      .length;
  await import('#server/server.ts');
  assert.equal(engines(), 0);
  await import('#db/sqlite/connection.ts');
  assert.ok(engines() > 0, 'it would show');
});
