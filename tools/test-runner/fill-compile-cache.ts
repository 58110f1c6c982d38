// A process that meets one uncached TypeScript file must start the type stripper, which takes
// longer than many test files run. In a fresh clone, every test process would.
import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { RunOptions } from './run-files.ts';

const timeoutMs = 120_000;

/**
 * Compiles the files and their imports in one process, and runs none of them. A file that does not
 * compile is no error here, because its own run reports that.
 */
export const fillCompileCache = ({
  files,
  directory,
  nodeOptions,
  environment,
}: Pick<RunOptions, 'files' | 'directory' | 'nodeOptions'> & {
  readonly environment: NodeJS.ProcessEnv;
}): void => {
  // All modules are compiled before the first one runs.
  const urls = [
    'data:text/javascript,process.exit()',
    ...files.map((file) => pathToFileURL(resolve(directory, file)).href),
  ];
  spawnSync(process.execPath, [...nodeOptions, '--input-type=module'], {
    input: urls.map((url) => `import ${JSON.stringify(url)};`).join('\n'),
    cwd: directory,
    env: environment,
    timeout: timeoutMs,
  });
};
