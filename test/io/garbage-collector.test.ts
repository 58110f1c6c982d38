// The collections that the process starts itself.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInThisContext } from 'node:vm';
import { collectRegularly } from '#io/garbage-collector.ts';
import { Link } from '#ipc/link.ts';

test('the buffers that a link has carried do not pile up, even if they were kept a while', async () => {
  const mib = 2 ** 20;
  let received = Promise.withResolvers<Buffer>();
  const link = new Link(new PassThrough(), {
    frameBytesMax: mib,
    onFrame: (frame) => received.resolve(frame),
    onClose: () => undefined,
  });
  const recent: Buffer[] = [];
  let peakBytes = 0;
  for (let count = 0; count < 200; count++) {
    link.send(Buffer.alloc(mib));
    recent[count % 8] = await received.promise;
    received = Promise.withResolvers();
    peakBytes = Math.max(peakBytes, process.memoryUsage().arrayBuffers);
  }
  assert.ok(peakBytes < 44 * mib, `${peakBytes / mib} MiB`);
});

test('garbage is collected again and again in a quiet process, and optimized code stays', async () => {
  const finalized = new EventTarget();
  const registry = new FinalizationRegistry(() => finalized.dispatchEvent(new Event('object')));
  // The collector's timer does not keep a process alive.
  using _alive = setInterval(() => undefined, 1000);
  setFlagsFromString('--allow-natives-syntax');
  // The optimized code depends on the shape of objects of which none is left.
  const isOptimized = runInThisContext(`{
    class Request { constructor(id) { this.id = id; } }
    const serve = (request) => request.id;
    %PrepareFunctionForOptimization(serve);
    serve(new Request(1));
    %OptimizeFunctionOnNextCall(serve);
    serve(new Request(2));
    () => Request && %ActiveTierIsTurbofan(serve);
  }`);
  collectRegularly(20);
  // V8 collects a few times by itself after startup.
  for (let count = 0; count < 10; count++) {
    registry.register({}, undefined);
    await once(finalized, 'object', { signal: AbortSignal.timeout(60_000) });
  }
  assert.ok(isOptimized());
});
