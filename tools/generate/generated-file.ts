// Files of which `npm run generate` writes a part.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';

export interface GeneratedFile {
  /** From the root of the project. */
  readonly path: string;
  readonly current: string;
  readonly wanted: string;
}

/** The file with `text` in place of what `pattern` matches. @throws if it matches nothing */
export const replaceIn = (path: string, pattern: RegExp, text: string): GeneratedFile => {
  const current = readFileSync(join(root, path), 'utf8');
  if (current.search(pattern) < 0) throw new Error(`${path} has nothing that matches ${pattern}`);
  return { path, current, wanted: current.replace(pattern, () => text) };
};
