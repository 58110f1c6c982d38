// Applies logs with better-sqlite3 13.0.3. Reads them from stdin, and writes each one's last batch.
// It is a process of its own, because sqlite-vec can serve only one SQLite in a process.
import { mkdtempSync, readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { systemEffects } from '#base/io/effects.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';

registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier === 'better-sqlite3' ? 'better-sqlite3-other' : specifier, context),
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
