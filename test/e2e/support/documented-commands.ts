// Extracts commands from docs/guides/recovery.md and docs/guides/restoring.md, so that tests run
// exactly what is documented.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const text = ['docs/guides/recovery.md', 'docs/guides/restoring.md']
  .map((page) => readFileSync(join(import.meta.dirname, '..', '..', '..', page), 'utf8'))
  .join('');

/** The code blocks marked as runnable, by name. */
export const documentedCommands: ReadonlyMap<string, string> = new Map(
  [...text.matchAll(/^```sh run=(\S+)\n([^\n]*)\n```$/gm)].map(([, name = '', line = '']) => [
    name,
    line,
  ]),
);

/** The `stockade` arguments of a block, with its placeholders substituted. */
export const documentedArgs = (
  name: string,
  values: Readonly<Record<string, string>>,
): readonly string[] => {
  const [program, ...args] = documentedCommands.get(name)?.split(' ') ?? [];
  assert.equal(program, 'stockade', `the page has a command ${name}`);
  return args.map((arg) => values[arg] ?? arg);
};
