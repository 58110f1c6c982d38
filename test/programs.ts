// The programs that tests spawn: the bundles if tools/test.mjs built them, otherwise the sources.
import { join } from 'node:path';

const made = process.env['STOCKADE_TEST_PROGRAMS'];

const programAt = (path: string): string =>
  made === undefined ? join(import.meta.dirname, '..', `${path}.ts`) : join(made, `${path}.js`);

/** The main program of `stockade`. */
export const stockadeProgram = programAt('src/cli/main');

/** The main program of `stockade-certs`. */
export const certsProgram = programAt('certs-tool/main');
