// The output of a child is passed on in bounded lines, under its name.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { pino } from 'pino';
import { relayOutput, reportChildOutput } from '#base/ipc/child-output.ts';
import { relayLogLine } from '#base/telemetry/child-log.ts';
import { escapeForTerminal } from '#base/text/escape.ts';

const origin = { child: 'stockade-api-server', pid: 7 };

const relayed = async (chunks: readonly string[]): Promise<readonly string[]> => {
  const lines: string[] = [];
  reportChildOutput(({ text }) => lines.push(text));
  const stream = Readable.from(chunks, { objectMode: false });
  relayOutput([stream], origin);
  await once(stream, 'close');
  return lines;
};

test('lines are joined across chunks, and the last one needs no end', async () => {
  assert.deepEqual(await relayed(['a', 'b\nc\n', 'd']), ['ab', 'c', 'd']);
});

test('CONF-04 the length and the number of lines are bounded', async () => {
  const [long = ''] = await relayed(['x'.repeat(100_000)]);
  assert.equal(long.length, 16_384);
  const flood = await relayed(['x\n'.repeat(100_000)]);
  assert.ok(flood.length < 50_000);
  assert.ok(flood.includes('too much output: some of it is dropped'));
});

test('CONF-04 an API server cannot log as the node', () => {
  const lines: string[] = [];
  const log = pino(
    { base: { part: 'api' }, timestamp: false },
    { write: (line) => lines.push(line) },
  );
  const forged = { level: 40, part: 'node', time: 1, hash: 'x', msg: '%s\n{}' };
  relayLogLine(log, { ...origin, text: JSON.stringify(forged) });
  assert.deepEqual(lines, ['{"level":40,"part":"api","hash":"x","msg":"%s\\n{}"}\n']);
  assert.equal(escapeForTerminal('a\r\n\u001b'), 'a\\r\\n\\u001b');
});
