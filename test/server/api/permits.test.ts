// Node-wide permits for backups and loads.
import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { Channel } from '#base/ipc/channel.ts';
import { Permits, permitsMax } from '#server/api/permits.ts';

const createChannel = (): Channel =>
  new Channel(new PassThrough(), { frameBytesMax: 1024, onClose: () => undefined });

test("API servers share their node's permits, which are counted per kind", () => {
  const permits = new Permits();
  const [one, other] = [createChannel(), createChannel()];
  for (let at = 0; at < permitsMax.backup; at++) {
    assert.equal(permits.acquire(at % 2 === 0 ? one : other, 'backup'), true);
  }
  assert.equal(permits.acquire(one, 'backup'), false);
  assert.equal(permits.acquire(one, 'load'), true);
  permits.release(other, 'load');
  assert.equal(permits.acquire(one, 'load'), false);
  permits.release(other, 'backup');
  assert.equal(permits.acquire(one, 'backup'), true);
  assert.equal(permits.acquire(one, 'backup'), false);
});

test('the permits of an API server are released when it exits', () => {
  const permits = new Permits();
  const [exited, next] = [createChannel(), createChannel()];
  while (permits.acquire(exited, 'backup'));
  assert.equal(permits.acquire(next, 'backup'), false);
  exited.close();
  assert.equal(permits.acquire(next, 'backup'), true);
});
