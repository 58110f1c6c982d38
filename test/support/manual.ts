// Reads the manual, so that tests run exactly what it shows.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The text below a second-level heading, with its subsections. `page` is from the root. */
export const sectionOf = (page: string, heading: string): string =>
  readFileSync(join(import.meta.dirname, '..', '..', page), 'utf8')
    .split(/^## /m)
    .find((text) => text.startsWith(`${heading}\n`)) ?? assert.fail(`${page} lacks ${heading}`);
