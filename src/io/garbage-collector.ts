// Controls V8's garbage collector. Flags are set at run time, because command-line V8 flags force
// Node to recompile its built-in modules.
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

type Collect = (options?: {
  readonly type: 'minor' | 'major';
  readonly flavor?: 'last-resort';
}) => void;

let collect: Collect | undefined;

const collector = (): Collect => {
  if (collect === undefined) {
    setFlagsFromString('--expose-gc');
    collect = runInNewContext('gc') as Collect;
  }
  return collect;
};

/** Collects all garbage now. */
export const collectGarbage = (): void => collector()();

/** Collects the young generation, in time proportional to its live objects. */
export const collectYoung = (): void => collector()({ type: 'minor' });

/** Above the size of a chunk, so that none survives two collections and becomes old. */
const streamedBytesPerCollection = 2 * 1024 * 1024;

/**
 * Returns a listener for the chunks of a stream, which collects the used ones. They take almost no
 * heap, so V8 alone lets about 64 MiB of them pile up.
 */
export const createChunkCollector = (): ((chunk: Uint8Array) => void) => {
  let bytes = 0;
  return ({ length }) => {
    bytes += length;
    if (bytes < streamedBytesPerCollection) return;
    bytes = 0;
    collectYoung();
  };
};

const oldGenerationBytes = (): number =>
  getHeapSpaceStatistics()
    .filter(({ space_name }) => !space_name.startsWith('new_'))
    .reduce((sum, { space_used_size }) => sum + space_used_size, 0);

/** A registry that is collected itself calls nothing. */
const registries = new Set<FinalizationRegistry<undefined>>();

/** V8 finalizes objects only after a full collection. */
const afterFullCollections = (listener: () => void): void => {
  const registry = new FinalizationRegistry<undefined>(() => {
    listener();
    registry.register({}, undefined);
  });
  registry.register({}, undefined);
  registries.add(registry);
};

/** Measures what survives each full collection. It never causes one. */
export class LiveHeap {
  #bytes = oldGenerationBytes();

  constructor() {
    afterFullCollections(() => {
      this.#bytes = oldGenerationBytes();
    });
  }

  get bytes(): number {
    return this.#bytes;
  }
}

/**
 * Collects all garbage whenever V8 has not for `intervalMs`. Buffers, TLS connections and
 * certificates hold native memory, which V8 hardly counts. Under a light load they would pile up
 * for minutes, and the allocator keeps the memory of the highest pile.
 */
export const collectRegularly = (intervalMs = 30_000): void => {
  const timer = setInterval(collectGarbage, intervalMs).unref();
  afterFullCollections(() => timer.refresh());
};

/** Delays the flag change until startup has loaded its modules. */
const startupMs = 4000;

/**
 * Lets the heap exceed its live size by `percent` before a full collection. V8 alone chooses from
 * 10%, which means several collections per second under heavy I/O, to 300%, at which garbage
 * accumulates for many minutes.
 */
export const setHeapGrowth = (percent: number): void => {
  setTimeout(() => setFlagsFromString(`--heap-growing-percent=${percent}`), startupMs).unref();
};

/** Only this flavor compacts the heap and releases its pages. */
const shrinkHeap = (): void => collector()({ type: 'major', flavor: 'last-resort' });

/** More than a busy process gains from small requests. */
const excessBytesMin = 96 * 1024 * 1024;
/** What is still in use would be collected in vain, so collections get this share of the time. */
const shrinkTimeShare = 0.05;

/** Returns a function that shrinks the heap, if the process is much larger than it is now. */
export const createHeapShrinker = (): (() => void) => {
  const baseBytes = process.memoryUsage.rss();
  let nextMs = 0;
  return () => {
    const startMs = performance.now();
    if (startMs < nextMs || process.memoryUsage.rss() < baseBytes + excessBytesMin) return;
    shrinkHeap();
    nextMs = startMs + (performance.now() - startMs) / shrinkTimeShare;
  };
};

/** A process is idle if its event loop was busy for at most this share of an interval. */
const idleUtilizationMax = 0.03;
const idleIntervalMs = 20_000;
/** Less growth is not worth a pause of about 40 ms. */
const growthBytesMin = 8 * 1024 * 1024;

/** Returns the memory of a burst of work to the system. V8 alone may keep it for minutes. */
export const shrinkHeapWhenIdle = (): void => {
  const heapBytes = (): number => getHeapStatistics().total_physical_size;
  let shrunkBytes = heapBytes();
  let lastUtilization = performance.eventLoopUtilization();
  setInterval(() => {
    const isIdle =
      performance.eventLoopUtilization(lastUtilization).utilization <= idleUtilizationMax;
    lastUtilization = performance.eventLoopUtilization();
    if (!isIdle || heapBytes() < shrunkBytes + growthBytesMin) return;
    shrinkHeap();
    shrunkBytes = heapBytes();
  }, idleIntervalMs).unref();
};
