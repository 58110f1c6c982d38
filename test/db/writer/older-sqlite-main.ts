// Applies logs with better-sqlite3 13.0.3. Reads them from stdin, and writes each one's last batch.
import { mkdtempSync, readFileSync } from 'node:fs';
import { createRequire, registerHooks } from 'node:module';
import { join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { systemEffects } from '#base/io/effects.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import { withSqliteVersions } from '#test/support/next-sqlite.ts';

const older = new (createRequire(import.meta.url)('better-sqlite3-other'))(':memory:');
const version: string = older.prepare('SELECT sqlite_version()').pluck().get();

registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier === 'better-sqlite3' ? 'better-sqlite3-other' : specifier, context),
  load: (url, context, next) => {
    const loaded = next(url, context);
    if (!url.endsWith('/base/sqlite-versions.ts')) return loaded;
    return { ...loaded, source: withSqliteVersions(readFileSync(new URL(url), 'utf8'), [version]) };
  },
});
const { openWriter } = await import('#db/writer/open-writer.ts');

const logs: readonly (readonly CommittedEntry[])[] = deserialize(readFileSync(0));
const batches = logs.map((entries) => {
  const dataDirectory = mkdtempSync(join(process.argv[2] ?? '', 'replica-'));
  const writer = openWriter({ dataDirectory, foreignKeys: true, ...systemEffects });
  const batch = writer.apply(entries);
  writer.close();
  return batch;
});
process.stdout.write(serialize(batches));
