// The collections that the process starts itself.
import { once } from 'node:events';
import { test } from 'node:test';
import { collectRegularly } from '#io/garbage-collector.ts';

test('garbage is collected again and again in a process that allocates nothing', async () => {
  const finalized = new EventTarget();
  const registry = new FinalizationRegistry(() => finalized.dispatchEvent(new Event('object')));
  // The collector's timer does not keep a process alive.
  using _alive = setInterval(() => undefined, 1000);
  collectRegularly(20);
  // V8 collects a few times by itself after startup.
  for (let count = 0; count < 10; count++) {
    registry.register({}, undefined);
    await once(finalized, 'object', { signal: AbortSignal.timeout(60_000) });
  }
});
