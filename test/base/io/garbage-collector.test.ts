// The collections that the process starts itself.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { collectRegularly, Leftovers } from '#base/io/garbage-collector.ts';
import { Link } from '#base/ipc/link.ts';

/** Runs a module that may use V8's test functions. */
const outputOf = (input: string, ...extra: readonly string[]): string => {
  const options = ['--allow-natives-syntax', '--expose-gc', '--no-memory-reducer', '--no-warnings'];
  return execFileSync(process.execPath, [...options, ...extra, '--input-type=module'], {
    input,
  }).toString();
};

test('near the budget, a process frees memory only if it has grown', async (t) => {
  const mib = 2 ** 20;
  let rss = 100 * mib;
  t.mock.method(process.memoryUsage, 'rss', () => rss);
  const emptyCaches = t.mock.fn();
  const leftovers = new Leftovers(emptyCaches);
  const shrinksAt = async (sizeMib: number): Promise<number> => {
    rss = sizeMib * mib;
    await leftovers.freeAll();
    return emptyCaches.mock.callCount();
  };
  assert.deepEqual([await shrinksAt(102), await shrinksAt(110), await shrinksAt(111)], [0, 1, 1]);
});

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

test('the memory of collected buffers returns to the system, although later ones live', () => {
  const script = `
    import { collectRegularly } from '${import.meta.resolve('#base/io/garbage-collector.ts')}';
    const residentMib = () => process.memoryUsage.rss() / 2 ** 20;
    // Buffers of this size come from the allocator's heap, not from mappings of their own.
    globalThis.buffers = Array.from({ length: 2048 }, () => Buffer.alloc(64 * 1024, 1));
    const peakMib = residentMib();
    globalThis.buffers = buffers.filter((_, at) => at % 32 === 31);
    collectRegularly(20);
    const finish = (outcome) => {
      console.log(outcome);
      process.exit();
    };
    setInterval(() => residentMib() < peakMib - 96 && finish('returned'), 20);
    setTimeout(finish, 20_000, 'kept');`;
  assert.equal(outputOf(script), 'returned\n');
});

test('the regular collection keeps code that was optimized for short-lived objects', () => {
  const script = `
    import { collectRegularly } from '${import.meta.resolve('#base/io/garbage-collector.ts')}';
    class Request { constructor(id) { this.id = id; } }
    const serve = (request) => request.id;
    const send = () => serve(new Request(1));
    const registry = new FinalizationRegistry(() => {
      console.log(%ActiveTierIsTurbofan(serve), send());
      process.exit();
    });
    // It keeps the process and the registry alive.
    setInterval(() => registry, 1000);
    gc();
    %PrepareFunctionForOptimization(serve);
    send();
    %OptimizeFunctionOnNextCall(serve);
    send();
    registry.register({});
    // One collection, so that none is cut short by the next.
    globalThis.setInterval = (collect) => ({ unref: () => ({ refresh() {}, due: setImmediate(collect) }) });
    collectRegularly();`;
  assert.equal(outputOf(script), 'true 1\n');
});

test('after many requests have waited at once, new ones still start in the young generation', () => {
  const script = `
    import { disablePretenuring } from '${import.meta.resolve('#base/io/garbage-collector.ts')}';
    disablePretenuring();
    const receive = (id) => ({ id });
    %PrepareFunctionForOptimization(receive);
    const waiting = Array.from({ length: 200_000 }, (_, id) => receive(id));
    %OptimizeFunctionOnNextCall(receive);
    console.log(%InYoungGeneration(receive(waiting.length)));`;
  assert.equal(outputOf(script, '--max-semi-space-size=1'), 'true\n');
});

test('a young generation that is kept small does not grow with its survivors', () => {
  const bytesAfter = (setup: string) =>
    Number(
      outputOf(`
        import { getHeapSpaceStatistics } from 'node:v8';
        import { keepYoungGenerationSmall } from '#base/io/garbage-collector.ts';
        ${setup};
        globalThis.kept = Array.from({ length: 2e6 }, (_, at) => ({ at }));
        const young = getHeapSpaceStatistics().find((space) => space.space_name === 'new_space');
        console.log(young.space_size);`),
    );
  assert.ok(bytesAfter('keepYoungGenerationSmall()') <= bytesAfter('') / 2);
});

test('V8 still has the flag of setHeapGrowth, which would only print a warning without it', () => {
  assert.match(outputOf('', '--v8-options'), /^ +--heap-growing-percent /m);
});

test('V8 plans the next collection of a large heap by the limit for its garbage', () => {
  const script = `
    import * as heap from '${import.meta.resolve('#base/io/garbage-collector.ts')}';
    globalThis.setTimeout = (callback) => ({ unref: callback });
    heap.setHeapGrowth(100);
    globalThis.live = new Array(8 * 2 ** 20);
    gc();
    heap.limitHeapGrowth(16 * 2 ** 20);
    gc();
    heap.resetHeapGrowth();
    gc();`;
  const trace = outputOf(script, '--max-semi-space-size=1', '--trace-gc-verbose');
  const plans = trace.matchAll(/HeapController. Limit: old size: (\d+) KB, new limit: (\d+)/g);
  const garbageMib = Array.from(plans, ([, live, limit]) => (Number(limit) - Number(live)) / 1024);
  const [limited = 0, usual = 0] = garbageMib.slice(-2);
  assert.ok(limited < 24 && usual > 64, garbageMib.join());
});

test('large entries cause far fewer full collections if the budget has room for garbage', () => {
  const fullCollectionsWith = (budgetMib: number): number => {
    const script = `
      import * as heap from '${import.meta.resolve('#base/io/garbage-collector.ts')}';
      heap.fitCollectionsToBudget(${budgetMib} * 2 ** 20);
      const cached = [];
      for (let at = 0; at < 200; at++) {
        cached[at % 4] = Buffer.allocUnsafe(2 ** 20);
        for (const _link of ['log', 'writer', 'peer']) heap.countBulk(2 ** 20);
      }`;
    return outputOf(script, '--trace-gc').match(/Mark-Compact/g)?.length ?? 0;
  };
  const [tight, relaxed] = [fullCollectionsWith(512), fullCollectionsWith(1024)];
  assert.ok(tight > 12 && relaxed < tight / 3, `${tight} and ${relaxed}`);
});

test('small messages force no collection, and chunks of as many bytes do', () => {
  const forcedCollectionsWith = (messageBytes: number): number => {
    const script = `
      import { countBulk } from '${import.meta.resolve('#base/io/garbage-collector.ts')}';
      const kept = [];
      for (let bytes = 0; bytes < 24 * 2 ** 20; bytes += ${messageBytes}) {
        kept.push(Buffer.alloc(${messageBytes}));
        countBulk(${messageBytes});
      }`;
    return outputOf(script, '--trace-gc').match(/testing/g)?.length ?? 0;
  };
  assert.equal(forcedCollectionsWith(4096), 0);
  assert.ok(forcedCollectionsWith(16_384) >= 12);
});
