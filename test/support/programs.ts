// The programs that tests spawn: the bundles if tools/test-runner/main.mjs built them, otherwise
// the sources.
import { join } from 'node:path';

const bundleDirectory = process.env['STOCKADE_TEST_PROGRAMS'];

const programPath = (path: string): string =>
  bundleDirectory === undefined
    ? join(import.meta.dirname, '../..', `${path}.ts`)
    : join(bundleDirectory, `${path}.js`);

/** The main program of `stockade`. */
export const stockadeProgram = programPath('src/cli/main');

/** The built web console. The sources have only its page and its icon. */
export const consoleDirectory = join(
  bundleDirectory ?? join(import.meta.dirname, '../..'),
  'src/console',
);

/** The main program of `stockade-certs`. */
export const certsProgram = programPath('certs-tool/main');

/** The main program of a writer process. */
export const writerProgram = programPath('src/db/workers/writer/writer-main');

/** Options of Node.js for a program in test/. With those of the runner, it starts much faster. */
export const testProgramOptions = [
  '--disable-warning=ExperimentalWarning',
  ...process.execArgv.filter((option) => option.startsWith('--import=')),
];
