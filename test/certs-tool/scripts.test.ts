// Golden transcripts in scripts/. `$` runs a command, `@` sets the clock, `!` marks stderr and `=`
// a nonzero exit code. Key-dependent values are masked. Set STOCKADE_WRITE_SCRIPTS=1 to regenerate
// the files, then review the diff.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { createWorkspace, type Workspace } from './program-run.ts';

const directory = join(import.meta.dirname, 'scripts');
const program = '$ stockade-certs';

const mask = (line: string): string =>
  line.replace(/\b[0-9a-f]{64}\b/g, 'KEY-PIN').replace(/\b[0-9a-f]{32}\b/g, 'ID');

const prefixLines = (prefix: string, lines: readonly string[]): string[] =>
  lines.map((line) => mask(`${prefix}${line}`).trimEnd());

const runLine = (line: string, workspace: Workspace): string[] => {
  if (line.startsWith('@ ')) workspace.now = new Date(line.slice(2));
  if (!line.startsWith(program)) return [line];
  const args = line.slice(program.length).split(' ').filter(Boolean);
  const { exit, out, err } = workspace.run(...args);
  const exitLine = exit === 0 ? [] : [`= ${exit}`];
  return [line, ...prefixLines('', out), ...prefixLines('! ', err), ...exitLine];
};

const steps = (text: string): string[] =>
  text.split('\n').filter((line) => /^(#|@ |\$ )/.test(line));

for (const name of readdirSync(directory)) {
  test(`the output matches scripts/${name}`, (context) => {
    const path = join(directory, name);
    const script = readFileSync(path, 'utf8');
    const workspace = createWorkspace(context);
    const transcript = `${steps(script)
      .flatMap((line) => runLine(line, workspace))
      .join('\n')}\n`;
    const { STOCKADE_WRITE_SCRIPTS: write } = process.env;
    if (write === '1') writeFileSync(path, transcript);
    else assert.equal(transcript, script);
  });
}

/** Runs the console blocks of a page as one session and fills in their output. */
const runPage = (page: string, workspace: Workspace): string =>
  page.replace(/```console\n([^`]*(?:`[^`]+`[^`]*)*)```/g, (_, block: string) => {
    const lines = block.split('\n').filter((line) => line.startsWith('$ '));
    const output = lines.flatMap((line) => {
      const { out, err } = workspace.run(...line.slice(program.length).split(' ').filter(Boolean));
      return [line, ...out, ...err];
    });
    return `\`\`\`console\n${output.join('\n')}\n\`\`\``;
  });

test('the output matches the examples in docs/guides/certificates.md', (context) => {
  const path = join(import.meta.dirname, '..', '..', 'docs/guides/certificates.md');
  const page = readFileSync(path, 'utf8');
  const regenerated = runPage(page, createWorkspace(context));
  const { STOCKADE_WRITE_SCRIPTS: write } = process.env;
  if (write === '1') writeFileSync(path, regenerated);
  assert.ok(page.split('$ stockade-certs').length > 9);
  assert.equal(mask(regenerated), mask(page));
});
