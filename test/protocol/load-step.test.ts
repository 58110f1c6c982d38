// The LoadStep codec, and distinguishing load steps from commands.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import {
  decodeLoadStep,
  encodeLoadStep,
  type LoadStep,
  loadChunkBytesMax,
} from '#protocol/load-step.ts';
import { encodeUnchecked } from '#test/protocol/unchecked.ts';

const load = Buffer.alloc(16, 7);
const common = { load, user: 'ada', requestId: 'r1' };
const digest = Buffer.alloc(32, 9);

const steps: readonly LoadStep[] = [
  { ...common, kind: 'chunk', bytes: 0, data: Buffer.from('x') },
  { ...common, kind: 'chunk', bytes: 2 ** 40, data: Buffer.alloc(loadChunkBytesMax, 1) },
  { ...common, kind: 'database', bytes: 300_000_000, digest, baseIndex: 7 },
  { ...common, kind: 'lock', user: '', requestId: '' },
  { ...common, kind: 'abandon' },
];

test('load steps round-trip', () => {
  for (const step of steps) {
    const bytes = encodeLoadStep(step);
    assert.deepEqual(decodeLoadStep(bytes), step);
  }
});

test("the load step and command decoders reject each other's input", () => {
  const command = encodeCommand({
    texts: ['SELECT 1'],
    statements: [{ text: 0, positional: [], named: [] }],
    transaction: false,
    schemaIndex: 0,
    changesSchema: false,
    user: '',
    requestId: '',
  });
  assert.equal(commandKindOf(command), 'sql');
  assert.throws(() => decodeLoadStep(command), CodedError);
  for (const step of steps) {
    const bytes = encodeLoadStep(step);
    assert.equal(commandKindOf(bytes), 'load-step');
    assert.throws(() => decodeCommand(bytes), CodedError);
  }
});

test('a command is never mistaken for a load step, with or without an idempotency key', () => {
  const command: Command = {
    texts: ['SELECT 1'],
    statements: [{ text: 0, positional: [], named: [] }],
    transaction: false,
    schemaIndex: 0,
    changesSchema: false,
    user: 'ada',
    requestId: 'r',
  };
  const idempotency = { key: 'k', digest: Buffer.alloc(32), render: 1 };
  for (const one of [command, { ...command, idempotency }]) {
    assert.equal(commandKindOf(encodeCommand(one)), 'sql');
  }
});

test('FRM-05 FRM-06 a truncated, oversized or unknown step is rejected', () => {
  for (const step of steps) {
    const bytes = encodeLoadStep(step);
    for (let length = 0; length < Math.min(bytes.length, 60); length++) {
      try {
        const read = decodeLoadStep(bytes.subarray(0, length));
        // Truncation between fields may leave a valid message with fewer fields.
        assert.equal(read.kind, step.kind);
      } catch (error) {
        assert.ok(error instanceof CodedError && error.code === 'bad_request');
      }
    }
  }
  const broken = (fields: object): Buffer =>
    encodeUnchecked('load', 'LoadStep', { format: 3, load, ...fields });
  for (const [reason, fields] of [
    ['no kind', {}],
    ['a later kind', { kind: 5 }],
    ['a short id', { kind: 4, load: Buffer.alloc(15) }],
    ['an empty chunk', { kind: 1 }],
    ['a long chunk', { kind: 1, data: Buffer.alloc(loadChunkBytesMax + 1) }],
    ['a short digest', { kind: 2, digest: Buffer.alloc(31) }],
    ['a later format', { kind: 4, format: 4 }],
    ['the format of a command with a key', { kind: 4, format: 2 }],
  ] as const) {
    assert.throws(() => decodeLoadStep(broken(fields)), CodedError, reason);
  }
});
