// Golden tests. After an intended change, run with UPDATE_TRANSCRIPTS=1 and review the diff.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { createTranscript } from './transcript.ts';

const directory = new URL('transcripts/', import.meta.url);
const { UPDATE_TRANSCRIPTS: update } = process.env;

/** Runs a file's blocks and returns its regenerated text, with comments preserved. */
const rerun = (text: string): string => {
  const transcript = createTranscript();
  const blocks = text.trimEnd().split('\n\n');
  return `${blocks
    .map((block) => {
      const lines = block.split('\n');
      const end = lines.indexOf('----');
      const head = end < 0 ? lines : lines.slice(0, end);
      const commands = head.filter((line) => !line.startsWith('#'));
      if (commands.length === 0) return block;
      const output = commands.flatMap((command) => transcript.run(command));
      return [...head, '----', ...(output.length === 0 ? ['nothing'] : output)].join('\n');
    })
    .join('\n\n')}\n`;
};

for (const name of readdirSync(directory)) {
  test(`transcript ${name} matches`, () => {
    const file = new URL(name, directory);
    const expected = readFileSync(file, 'utf8');
    const output = rerun(expected);
    if (update === '1') writeFileSync(file, output);
    else assert.equal(output, expected);
  });
}
