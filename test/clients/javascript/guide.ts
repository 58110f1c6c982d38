// The examples in the JavaScript guide, which tests run as they are written.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '#test/structure/source-text.ts';

const guide = readFileSync(join(root, 'docs/guides/javascript.md'), 'utf8');
const blocks = [...guide.matchAll(/^```(\w+)\n([\s\S]*?)^```/gm)];

/** The first block of code in `language` that has `text`. */
export const exampleWith = (text: string, language = 'js'): string =>
  blocks.find(([, kind, code]) => kind === language && code?.includes(text))?.[2] ??
  assert.fail(`no example has ${text}`);
