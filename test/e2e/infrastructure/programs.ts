// Third-party programs that the infrastructure tests run. `.ci/run` installs them.
import { spawnSync } from 'node:child_process';

/** Test options that skip a test if a program is missing. In CI the test runs, and fails. */
export const requires = (...programs: readonly string[]): { readonly skip: string | false } => {
  const missing = programs.find((name) => spawnSync('which', [name]).status !== 0);
  const optional = process.env['CI'] === undefined;
  return { skip: optional && missing !== undefined && `${missing} is not installed` };
};
