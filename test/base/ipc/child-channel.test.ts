// A fake child sends malformed and forged messages to the checks of each kind of child.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import * as fc from 'fast-check';
import { backupChecks } from '#backup/backup-checks.ts';
import { loadChecks } from '#backup/load/load-checks.ts';
import { sqliteChecks } from '#backup/sqlite/sqlite-checks.ts';
import type { CodedError } from '#base/errors.ts';
import { FrameQueue } from '#base/io/frames.ts';
import { type ChildChecks, connectChild } from '#base/ipc/child-channel.ts';
import { MessageCodec } from '#base/ipc/message-codec.ts';
import { ignored } from '#base/json/message-shape.ts';
import { messageValuesMax, resultFrameBytesMax, unreadRepliesBytesMax } from '#base/limits.ts';
import { changesChecks } from '#cluster/cdc/changes-checks.ts';
import { createChecks, receiveChecks } from '#cluster/snapshot/snapshot-checks.ts';
import { readerChecks } from '#db/workers/reader/reader-checks.ts';
import { writerChecks } from '#db/workers/writer/writer-checks.ts';
import { apiServerChecks } from '#server/api/api-checks.ts';

type AnyService = Record<string, (request?: unknown) => unknown>;

const connectFake = (checks: ChildChecks<object>) => {
  const stream = Object.assign(new EventEmitter(), {
    writableLength: 0,
    write: () => true,
    destroy: () => undefined,
  });
  const child = { isKilled: false, error: undefined as CodedError | undefined };
  const kill = (): void => {
    child.isKilled = true;
  };
  const channel = connectChild({ stream, kill }, checks, {
    name: 'the child',
    onInvalid: (error) => {
      child.error = error;
    },
    onClose: () => undefined,
  });
  const codec = new MessageCodec(false);
  const sendFrame = (frame: Uint8Array): void => {
    const queue = new FrameQueue();
    queue.push(frame);
    stream.emit('data', queue.take());
  };
  return {
    child,
    channel,
    stream,
    sendFrame,
    send: (message: unknown) => sendFrame(codec.encode(message)),
    /** The first call has the ID 0. Resolves to the result or the error. */
    call: (method: string, request?: unknown) =>
      channel
        .remote<AnyService>()
        [method]?.(request)
        .catch((error: unknown) => error),
    assertStopped: (fault: RegExp): void => {
      assert.deepEqual(
        [child.isKilled, channel.closed, child.error?.code],
        [true, true, 'internal'],
      );
      assert.match(child.error?.message ?? '', fault);
    },
  };
};

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');

/** `{ id: 0, result: VALUE }`. */
const replyWith = (...value: readonly Buffer[]): Buffer =>
  Buffer.concat([hex('82 a26964 00 a6726573756c74'), ...value]);

test('IPC-01 only a bounded amount of plain data is decoded, even for a result that is ignored', async () => {
  const count = hex('00000000');
  count.writeUInt32BE(messageValuesMax);
  const frames = {
    'an array that contains itself': replyWith(hex('d66900000001 91 d67000000001')),
    'a regular expression': replyWith(hex('d47800 92 a161 a0')),
    'an error': replyWith(hex('d46500 93 a54572726f72 a0 c0')),
    'a date': replyWith(hex('d6ff00000001')),
    'a big integer': replyWith(hex('c70242 0101')),
    'a record with a two-byte ID': replyWith(hex('d5726001 90')),
    'a record with a long name': replyWith(
      hex('d47240 91 da0100'),
      Buffer.alloc(256, 'a'),
      hex('00'),
    ),
    'an array of four billion items': replyWith(hex('ddffffffff')),
    'a string longer than its frame': replyWith(hex('db7fffffff 61')),
    'millions of empty objects': replyWith(hex('dd'), count, Buffer.alloc(messageValuesMax, 0x80)),
    'deep nesting': replyWith(Buffer.alloc(1_000_000, 0x91), hex('00')),
    'two messages': Buffer.concat([replyWith(hex('00')), hex('00')]),
    nothing: hex(''),
  };
  const honest = connectFake(writerChecks);
  const result = honest.call('rollback');
  honest.sendFrame(replyWith(hex('07')));
  assert.equal(await result, 7);
  for (const [name, frame] of Object.entries(frames)) {
    const fake = connectFake(writerChecks);
    const pending = fake.call('rollback');
    fake.sendFrame(frame);
    assert.ok(fake.child.isKilled, name);
    assert.equal(await pending, fake.child.error);
  }
  const oversized = connectFake(writerChecks);
  const length = Buffer.alloc(4);
  length.writeUInt32LE(resultFrameBytesMax + 1);
  oversized.stream.emit('data', length);
  oversized.assertStopped(/a message of \d+ bytes/);
});

test('whatever plain data is encoded passes the decoder of a parent', async () => {
  const key = fc.oneof(fc.string(), fc.string({ unit: 'binary', minLength: 60, maxLength: 90 }));
  const leaf = fc.oneof(fc.maxSafeInteger(), fc.double(), fc.boolean(), fc.uint8Array(), key);
  const value = fc.anything({ key, values: [leaf] });
  const wide = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`f${at}`, at]));
  const examples: [unknown][] = [[wide], ['x'.repeat(70_000)], [new Array(70_000).fill(null)]];
  const [trusting, checking] = [new MessageCodec(false), new MessageCodec(false)];
  const property = fc.property(value, (result) => {
    const frame = Buffer.from(trusting.encode({ result }));
    assert.deepEqual(checking.decodeUntrusted(frame), trusting.decode(frame));
  });
  await fc.assert(property, { seed: 1, numRuns: 300, examples });
});

test('IPC-01 a message that fits no call costs the child', () => {
  const error = { code: 'timeout', message: '' };
  for (const [message, fault] of [
    [{ id: 1, result: 1 }, /a reply to no call/],
    [{ id: 'length', result: 1 }, /cannot be read/],
    [{ id: 0, error: null }, /cannot be read/],
    [{ id: 0, error: { ...error, retryAfterSeconds: '1\r\nSet-Cookie: a' } }, /cannot be read/],
    [{ id: 0, result: -1 }, /a malformed reply to durableIndex/],
    [{ id: 0, result: 2n ** 60n }, /a malformed reply to durableIndex/],
    [{ method: 'constructor' }, /an unknown call/],
    [
      { method: 'failed', request: { ...error, code: 'none', hint: '', isDamaged: false } },
      /a malformed call/,
    ],
  ] as const) {
    const fake = connectFake(writerChecks);
    void fake.call('durableIndex');
    fake.send(message);
    fake.assertStopped(fault);
  }
});

test('IPC-01 fields that a message does not have are removed, and no prototype changes', async () => {
  const fake = connectFake(writerChecks);
  const reaped = fake.call('reap');
  const text = '{"generations":1,"checkpoints":0,"kind":"refused","__proto__":{"isAdmin":true}}';
  fake.send({ id: 0, result: JSON.parse(text) });
  assert.deepEqual(await reaped, { generations: 1, checkpoints: 0 });
});

test('IPC-01 a call that breaks its handler, or whose replies pile up, costs the child', () => {
  const breaking = connectFake(apiServerChecks);
  breaking.channel.serve({ kill: (id: string) => JSON.parse(id) });
  breaking.send({ id: 0, method: 'kill', request: '{' });
  breaking.assertStopped(/a call that could not be handled/);
  const deaf = connectFake(apiServerChecks);
  deaf.channel.serve({ status: () => 'fine' });
  deaf.send({ id: 0, method: 'status' });
  assert.equal(deaf.child.isKilled, false);
  deaf.stream.writableLength = unreadRepliesBytesMax;
  deaf.send({ id: 1, method: 'status' });
  deaf.assertStopped(/without reading their replies/);
});

test('IPC-02 a reply of the right shape that cannot belong to its request costs the child', () => {
  const rows = { json: hex(''), hasMore: false, appliedIndex: 1, schemaIndex: 1, microseconds: 0 };
  const read = { ...rows, costs: [], intact: true };
  const authorize = { request: { textCount: 2 } };
  const authorized = (indexes: string, result = '{"kind":"error","message":"","instead":""}') =>
    `[{"schemaIndex":1,"indexLiterals":[]},[${indexes}],[${result}]]`;
  for (const [checks, method, request, possible, impossible] of [
    [readerChecks, 'read', {}, read, { ...read, hasMore: true }],
    [
      readerChecks,
      'read',
      { snapshot: '', request: { beginsTransaction: true } },
      { ...read, snapshot: 'a' },
      read,
    ],
    [readerChecks, 'readMore', { snapshot: 'a' }, read, { ...read, snapshot: 'b' }],
    [readerChecks, 'authorize', authorize, authorized('0,0'), authorized('0')],
    [readerChecks, 'authorize', authorize, authorized('0,0'), authorized('0,1')],
    [readerChecks, 'authorize', authorize, authorized('0,0'), authorized('0,0', 'null')],
    [readerChecks, 'authorize', authorize, authorized('0,0'), '['],
    [loadChecks, 'read', { position: 0, bytes: 1 }, hex('00'), hex('0000')],
  ] as const) {
    const fake = connectFake(checks);
    void fake.call(method, request);
    fake.send({ id: 0, result: possible });
    assert.equal(fake.child.isKilled, false);
    void fake.call(method, request);
    fake.send({ id: 0, result: impossible });
    fake.assertStopped(/an impossible reply/);
  }
});

test('IPC-01 no random reply, call or frame of any child throws in its parent', async () => {
  const children: readonly ChildChecks<object>[] = [
    writerChecks,
    readerChecks,
    apiServerChecks,
    createChecks,
    receiveChecks,
    loadChecks,
    backupChecks,
    sqliteChecks,
    changesChecks,
  ];
  const key = fc.constantFrom('kind', 'id', 'json', 'length', '__proto__', 'toString');
  const value = fc.oneof(fc.anything({ key, maxDepth: 2 }), fc.uint8Array());
  const request = { request: '{"texts":[]}', requests: [], bytes: 1 };
  const options = { seed: 1, numRuns: 40 };
  for (const checks of children) {
    for (const [method, shape] of Object.entries(checks.replies)) {
      const property = fc.property(value, (result) => {
        const fake = connectFake(checks);
        void fake.call(method, request);
        fake.send({ id: 0, result });
        // No message has such fields.
        const isObject = Object.getPrototypeOf(result ?? 0) === Object.prototype;
        assert.ok(fake.child.isKilled || shape === ignored || !isObject);
      });
      await fc.assert(property, options);
    }
    for (const method of Object.keys(checks.calls)) {
      const property = fc.property(value, (request) => {
        connectFake(checks).send({ id: 0, method, request });
      });
      await fc.assert(property, options);
    }
  }
  const frames = fc.property(fc.uint8Array(), fc.boolean(), (bytes, isResult) => {
    const fake = connectFake(writerChecks);
    void fake.call('commit');
    fake.sendFrame(isResult ? replyWith(Buffer.from(bytes)) : bytes);
    assert.ok(fake.child.isKilled);
  });
  await fc.assert(frames, { seed: 1, numRuns: 2000 });
});

test('a channel without checks is made only for a job that opens no database', () => {
  const cwd = fileURLToPath(new URL('../../../src', import.meta.url));
  const unchecked = globSync('**/*.ts', { cwd }).filter((path) =>
    /new Channel\(\w+\.stream/.test(readFileSync(`${cwd}/${path}`, 'utf8')),
  );
  assert.deepEqual(unchecked.sort(), ['base/ipc/child-channel.ts', 'base/ipc/job.ts']);
});
