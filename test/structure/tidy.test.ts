// Style rules that the linters do not check.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { codeOf, type SourceFile, sourceFiles } from './source-text.ts';

const columnsMax = 100;

const productFiles = sourceFiles(['src', 'certs-tool']);
const allFiles = sourceFiles(['src', 'certs-tool', 'clients', 'test', 'tools']);

/** Returns `path:line` for every line that violates a rule. */
const findViolations = (
  files: readonly SourceFile[],
  isViolation: (line: string, index: number, lines: readonly string[]) => boolean,
): readonly string[] =>
  files.flatMap(({ path, text }) => {
    const lines = text.split('\n');
    return lines.flatMap((line, index) =>
      isViolation(line, index, lines) ? [`${path}:${index + 1} ${line.trim().slice(0, 80)}`] : [],
    );
  });

test('every source file starts with a comment', () => {
  const withoutHeader = allFiles.filter(
    ({ text }) => !/^(?:#![^\n]*\n)?(?:\/\/ \S|\/\*\*)/.test(text),
  );
  assert.deepEqual(
    withoutHeader.map(({ path }) => path),
    [],
  );
});

test(`no comment is wider than ${columnsMax} columns, unless it holds a URL (code is Biome's)`, () => {
  const isWide = (line: string): boolean =>
    line.length > columnsMax && /^\s*(?:\/\/|\/?\*)/.test(line) && !/https?:\/\/\S{40}/.test(line);
  assert.deepEqual(findViolations(allFiles, isWide), []);
});

test('no file has a marker of unfinished work', () => {
  const marker = new RegExp(`\\b(?:${['TO' + 'DO', 'FIX' + 'ME', 'X' + 'XX'].join('|')})\\b`);
  assert.deepEqual(
    findViolations(allFiles, (line) => marker.test(line)),
    [],
  );
});

test('DOS-14 only security/tls/presented-certificates.ts reads the certificates of the other end', () => {
  const others = productFiles.filter(({ path }) => !path.endsWith('/presented-certificates.ts'));
  assert.deepEqual(
    findViolations(others, (line) => /\.(getPeer\w*Certificate|getSession)\(/.test(line)),
    [],
  );
});

test('DOS-15 TLS contexts are made in security/tls/secure-context.ts, and servers are behind a queue', () => {
  const makesTls =
    /^import \{[^}]*\b(?:connect|createSecureContext|createServer|get|request|Agent)\b[^}]*\} from 'node:(?:tls|https)'|new TLSSocket\(|sendHttpRequest\(/m;
  const isBounded = (text: string): boolean =>
    !/^import \{[^}]*\b(?:connect|createSecureContext)\b[^}]*\} from 'node:tls'/m.test(text) &&
    /new HandshakeQueue\(|withBoundedContext\(/.test(text);
  const unbounded = productFiles.filter(({ text }) => makesTls.test(text) && !isBounded(text));
  assert.deepEqual(unbounded.map(({ path }) => path).sort(), [
    // Its callers bring the context.
    'src/base/io/http-request.ts',
    // These have a process of their own, which can stall nothing else.
    'src/cli/client/api-client.ts',
    'src/cli/up/serve.ts',
    // It only tries whether a context can be made.
    'src/security/tls/material.ts',
    'src/security/tls/secure-context.ts',
  ]);
});

test('code that moves the cursor uses `unescaped`, or its sequences would be printed as text', () => {
  const movesCursor = /\\(?:u001b|x1b)\[|from 'node:readline.*\boutput:|\bstyleText\(/s;
  const escaped = productFiles.filter(
    ({ text }) => movesCursor.test(text) && !text.includes('unescaped('),
  );
  assert.deepEqual(
    escaped.map(({ path }) => path),
    [],
  );
});

const testFiles = allFiles.filter(({ path }) => path.startsWith('test/'));
const testingPage = 'docs/internals/testing.md';

test('tests skip only through e2e/infrastructure/programs.ts, which fails them in CI', () => {
  const others = testFiles.filter(({ path }) => !path.endsWith('/infrastructure/programs.ts'));
  const skips = /\.(?:skip|todo)\(|(?:^|[{,])\s*(?:skip|todo)(?::|,|\s*\})/;
  assert.deepEqual(
    findViolations(others, (line) => skips.test(line) && !line.includes(testingPage)),
    [],
  );
});

test('every environment switch of the tests is documented or in an npm script', () => {
  const documented = ['CONTRIBUTING.md', testingPage, 'package.json']
    .map((name) => readFileSync(new URL(`../../${name}`, import.meta.url), 'utf8'))
    .join();
  const isUndocumented = (line: string): boolean =>
    line.includes('process.env') &&
    (line.match(/STOCKADE_\w+/g) ?? []).some((name) => !documented.includes(name));
  assert.deepEqual(findViolations(testFiles, isUndocumented), []);
});

test('there are no default exports', () => {
  const withDefaultExport = allFiles.filter(({ text }) =>
    /\bexport\s+default\b/.test(codeOf(text)),
  );
  assert.deepEqual(
    withDefaultExport.map(({ path }) => path),
    [],
  );
});

test('exports are declared inline, next to their documentation', () => {
  const withExportList = productFiles.filter(({ text }) => /\bexport\s*\{/.test(codeOf(text)));
  assert.deepEqual(
    withExportList.map(({ path }) => path),
    [],
  );
});
