// Style rules that the linters do not check.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { codeOf, type SourceFile, sourceFiles } from './source-text.ts';

const columnsMax = 100;

const product = sourceFiles(['src', 'certs-tool']);
const everything = sourceFiles(['src', 'certs-tool', 'test', 'tools']);

/** `path:line` of every line that a rule finds fault with. */
const faults = (
  files: readonly SourceFile[],
  isFault: (line: string, index: number, lines: readonly string[]) => boolean,
): readonly string[] =>
  files.flatMap(({ path, text }) => {
    const lines = text.split('\n');
    return lines.flatMap((line, index) =>
      isFault(line, index, lines) ? [`${path}:${index + 1} ${line.trim().slice(0, 80)}`] : [],
    );
  });

test('every source file opens with a comment that says what it is', () => {
  const silent = everything.filter(({ text }) => !/^(?:#![^\n]*\n)?(?:\/\/ \S|\/\*\*)/.test(text));
  assert.deepEqual(
    silent.map(({ path }) => path),
    [],
  );
});

test(`no comment is wider than ${columnsMax} columns, unless it holds a URL (code is Biome's)`, () => {
  const isWide = (line: string): boolean =>
    line.length > columnsMax && /^\s*(?:\/\/|\/?\*)/.test(line) && !/https?:\/\/\S{40}/.test(line);
  assert.deepEqual(faults(everything, isWide), []);
});

test('nothing is left to do: no marker of unfinished work', () => {
  const marker = new RegExp(`\\b(?:${['TO' + 'DO', 'FIX' + 'ME', 'X' + 'XX'].join('|')})\\b`);
  assert.deepEqual(
    faults(everything, (line) => marker.test(line)),
    [],
  );
});

test('nothing is exported by default', () => {
  const byDefault = everything.filter(({ text }) => /\bexport\s+default\b/.test(codeOf(text)));
  assert.deepEqual(
    byDefault.map(({ path }) => path),
    [],
  );
});

test('exports stand where they are declared, so that their comment is seen', () => {
  const lists = product.filter(({ text }) => /\bexport\s*\{/.test(codeOf(text)));
  assert.deepEqual(
    lists.map(({ path }) => path),
    [],
  );
});
