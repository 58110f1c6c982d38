// Requests to an S3 store that are throttled, repeated or slow.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { type S3Credentials, type S3Settings, writeObject } from '#backup/store/backup-store.ts';
import { PatientStore } from '#backup/store/patient-store.ts';
import { S3Store } from '#backup/store/s3-store.ts';
import { type Fault, S3Server } from './s3-server.ts';

/** Two parts. */
const content = randomBytes(8 * 1024 * 1024 + 1);
const slowDown = { status: 503, code: 'SlowDown' };
const noSuchUpload = { status: 404, code: 'NoSuchUpload' };

const open = async (t: TestContext, silence = {}) => {
  const server = await S3Server.start(t, { plain: true });
  const settings = server.settings() as unknown as S3Settings & S3Credentials;
  const credentials = { ...settings, sessionToken: '' };
  const store = new S3Store(
    { ...settings, kind: 's3', prefix: '', ca: undefined, credentials },
    t.signal,
    {},
    { usualMs: 60_000, completionMs: 60_000, ...silence },
  );
  t.after(() => store.close());
  return { server, store };
};

const isCompletion = ({ method, url }: { method: string; url: string }): boolean =>
  method === 'POST' && url.includes('uploadId');

test('throttling of every request of an upload sends no accepted part twice', async (t) => {
  const { server, store } = await open(t);
  const counts = new Map<string, number>();
  const accepted: string[] = [];
  server.fault = ({ method, url }) => {
    const step = `${method} ${/uploads|partNumber=\d+/.exec(url)?.[0] ?? 'upload'}`;
    counts.set(step, (counts.get(step) ?? 0) + 1);
    // The SDK gives up after four attempts.
    if ((counts.get(step) ?? 0) <= 4) return slowDown;
    accepted.push(step);
    return undefined;
  };
  // Each spell is the first one after some progress, so even this patience outlasts them all.
  await writeObject(new PatientStore(store, { limitMs: 1000 }), 'x', content);
  const parts = ['PUT partNumber=1', 'PUT partNumber=2'];
  assert.deepEqual(accepted, ['POST uploads', ...parts, 'POST upload']);
  assert.ok(server.objects.get('x')?.equals(content));
});

test('deleting an object that is gone succeeds, unless its bucket is gone too', async (t) => {
  const { server, store } = await open(t);
  server.fault = () => ({ status: 404, code: 'NoSuchKey' });
  await store.remove('x');
  server.fault = () => ({ status: 404, code: 'NoSuchBucket' });
  await assert.rejects(store.remove('x'), /NoSuchBucket/);
});

test('the completion of an upload may be silent for longer than other requests', async (t) => {
  const usualMs = 1000;
  const { server, store } = await open(t, { usualMs });
  server.delay = (request) => (isCompletion(request) ? sleep(2 * usualMs) : undefined);
  await writeObject(new PatientStore(store, { limitMs: 60_000 }), 'x', content);
  assert.equal(server.seen.filter(isCompletion).length, 1);
  assert.ok(server.objects.get('x')?.equals(content));
});

const lostCompletions: readonly (readonly [first: Fault, repeat: typeof slowDown])[] = [
  ['drop', noSuchUpload],
  // Ceph behind a proxy that does not wait.
  [
    { status: 504, code: 'GatewayTimeout' },
    { status: 500, code: 'InternalError' },
  ],
];

for (const [first, repeat] of lostCompletions) {
  test(`an upload succeeds once its object exists, although repeats get ${repeat.code}`, async (t) => {
    const { server, store } = await open(t);
    let listings = 0;
    server.fault = (request) => {
      if (request.method === 'GET' && ++listings === 2) server.objects.set('x', content);
      if (!isCompletion(request)) return undefined;
      return server.seen.filter(isCompletion).length === 1 ? first : repeat;
    };
    await writeObject(store, 'x', content);
    assert.equal(listings, 2);
  });
}

test('an upload fails if the store has lost it, whatever else has its name', async (t) => {
  const { server, store } = await open(t, { completionMs: 500 });
  server.objects.set('x', Buffer.from('older'));
  server.objects.set('x2', content);
  for (const faults of [[], ['drop']] satisfies Fault[][]) {
    server.fault = (request) =>
      isCompletion(request) ? (faults.pop() ?? noSuchUpload) : undefined;
    await assert.rejects(writeObject(store, 'x', content), { code: 'store_failed' });
  }
});
