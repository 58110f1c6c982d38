// Links in the manual, and references to it from anywhere in the repository, lead somewhere.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';

const root = join(import.meta.dirname, '..', '..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

const filesIn = (directory: string): readonly string[] =>
  readdirSync(join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return entry.name === 'node_modules' ? [] : filesIn(path);
    return entry.isFile() ? [path] : [];
  });

const files = [
  ...readdirSync(root).filter((name) => name.endsWith('.md')),
  ...['.ci', '.github', 'certs-tool', 'clients', 'config', 'docs', 'src', 'test', 'tools'].flatMap(
    filesIn,
  ),
];

const proseOf = (page: string): string => read(page).replace(/^```[\s\S]*?^```/gm, '');

/** The anchor that GitHub gives a heading. */
const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-');

const resolves = (path: string, anchor: string | undefined): boolean => {
  if (!existsSync(join(root, path))) return false;
  if (anchor === undefined || !path.endsWith('.md')) return true;
  const headings = [...proseOf(path).matchAll(/^#+ (.+)$/gm)];
  return headings.some(([, heading = '']) => anchorOf(heading) === anchorOf(anchor));
};

test('every relative link leads to an existing file and heading', () => {
  const links = files
    .filter((file) => file.endsWith('.md'))
    .flatMap((file) =>
      [...proseOf(file).matchAll(/\]\(([^\s:#)]*)(?:#([^)]+))?\)/g)].map(([, target, anchor]) => ({
        file,
        path: target ? join(dirname(file), target) : file,
        anchor,
      })),
    );
  assert.ok(links.length > 100);
  assert.deepEqual(
    links.filter(({ path, anchor }) => !resolves(path, anchor)),
    [],
  );
});

/** A page's path, after a quoted heading, which may be one line above, or before an anchor. */
const citation =
  /(?:"([^"\n]+)" in\s+(?:(?:\/\/|\*|#) )?)?(?<![\w/.-])(?:\.\.\/)*(docs\/[\w./-]*\w)(?:#([\w-]+))?/g;

test('every cited page of the manual exists, and has the quoted heading or the anchor', () => {
  const citations = files.flatMap((file) =>
    [...read(file).matchAll(citation)].map(([, quoted, path = '', anchor]) => ({
      file,
      path,
      heading: quoted ?? anchor,
    })),
  );
  assert.ok(citations.filter(({ heading }) => heading !== undefined).length > 50);
  assert.deepEqual(
    citations.filter(({ path, heading }) => !resolves(path, heading)),
    [],
  );
});

test('every path of the repository that a page or an npm script names exists', () => {
  const repositoryPath = /(?<![\w/.-])(?:src|test|tools|certs-tool)\/[\w./-]*\w/g;
  const pages = files.filter((file) => file.endsWith('.md') && !file.endsWith('ORIGIN.md'));
  const mentions = [...pages, 'package.json'].flatMap((file) =>
    (read(file).match(repositoryPath) ?? []).map((path) => ({ file, path })),
  );
  assert.ok(mentions.length > 50);
  assert.deepEqual(
    mentions.filter(({ path }) => !resolves(path, undefined)),
    [],
  );
});

test('the index lists every page', () => {
  const index = read('docs/README.md');
  const pages = filesIn('docs').filter((page) => page.endsWith('.md') && page !== 'docs/README.md');
  assert.deepEqual(
    pages.filter((page) => !index.includes(`(${page.slice('docs/'.length)})`)),
    [],
  );
});
