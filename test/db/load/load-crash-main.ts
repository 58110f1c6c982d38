// Applies the last step of a load, and kills itself just before the given disk operation.
//
//  node load-crash-main.ts DIRECTORY ENTRY KILL-BEFORE
import { readFileSync } from 'node:fs';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import { createCrashingFileSystem } from '#test/support/crashing-file-system.ts';

const [directory = '', entryPath = '', killBefore = ''] = process.argv.slice(2);
const { data, ...entry } = JSON.parse(readFileSync(entryPath, 'utf8')) as Omit<
  CommittedEntry,
  'data'
> & { readonly data: string };

const killing = createCrashingFileSystem(systemFiles, Number(killBefore));
const effects = { files: killing.files, random: cryptoRandom, clock: systemClock };
const writer = openWriter({ dataDirectory: directory, ...effects });
killing.arm();
writer.apply([{ ...entry, data: Buffer.from(data, 'base64') }]);
writer.removeLeftovers(false);
writer.close();
process.stdout.write('applied\n');
