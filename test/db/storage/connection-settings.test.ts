// The SQLite version and every connection setting are verified.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Engine, openEngine } from '#db/sqlite/connection.ts';
import {
  applySettings,
  checkSqliteVersion,
  writerSettings,
} from '#db/storage/connection-settings.ts';

const engineOf = (version: string): Engine => {
  const engine = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
  engine.define('sqlite_version', 0, { deterministic: true, call: () => version });
  return engine;
};

test('a binding with another SQLite than the release names is refused, even a newer one', () => {
  for (const version of ['3.51.2', '4.0.0']) {
    using engine = engineOf(version);
    assert.throws(() => checkSqliteVersion(engine), { code: 'storage_failed' }, version);
  }
  using engine = openEngine(':memory:', { readonly: false });
  checkSqliteVersion(engine);
});

test('a setting that SQLite ignores is an error', () => {
  const engine = engineOf('3.54.1');
  // A database in memory has no write-ahead log.
  assert.throws(() => applySettings(engine, writerSettings), {
    code: 'storage_failed',
    message: /journal_mode = WAL/,
  });
  engine.close();
});
