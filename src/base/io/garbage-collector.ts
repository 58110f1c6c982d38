// V8 hardly counts native memory, such as buffers and prepared statements, so a process starts some
// collections itself: as bulk data passes, when work has left it much larger, and at intervals.
// Flags are set at run time, because on the command line they make Node recompile its modules.

import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { measureMemory, runInNewContext } from 'node:vm';
import { trimAllocator } from './system-call.ts';

const mib = 1024 * 1024;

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

/**
 * Starts an ordinary collection of all garbage. A forced one also drops the shapes of objects that
 * live only during a request, and with them the optimized code of the request's whole path.
 */
const startCollection = (): void => void measureMemory({ execution: 'eager' });

/** Only this flavor compacts the heap and releases its pages. It takes about 100 ms. */
const shrinkHeap = (): void => collector()({ type: 'major', flavor: 'last-resort' });

/** Returns all unused memory to the system now. */
export const releaseMemory = (): void => {
  shrinkHeap();
  trimAllocator();
};

/** When `countBulk` collects young garbage, and all. */
const tightLimits = {
  /** Above the size of a chunk, so that few survive two collections and become old. */
  bytesPerCollection: 2 * mib,
  oldBufferBytes: 10 * mib,
};
let limits = tightLimits;
/** More at once is one message that is still in use. A full collection would only delay others. */
const chunkBytesMax = 6 * mib;
/**
 * Less is ordinary requests, whose garbage V8 collects soon enough. A forced collection can discard
 * the optimized code of a hundred functions; even a minor one, if a full one has begun.
 */
const chunkBytesMin = 8 * 1024;
/** A larger heap takes too long to collect at once, and is left to V8. */
const collectedHeapBytesMax = 56 * mib;
let bulkBytes = 0;
/** The least memory in buffers since `countBulk` last collected all garbage. */
let liveBufferBytes = Infinity;

/**
 * Counts bytes that pass through this thread, and collects the used buffers. V8 alone lets about
 * 64 MiB of them pile up in each process on their way. Every link calls it.
 */
export const countBulk = (bytes: number): void => {
  if (bytes >= largeMessageBytes && relaxedGarbageBytes > 0) relax();
  bulkBytes += bytes;
  if (bulkBytes < limits.bytesPerCollection) return;
  bulkBytes = 0;
  if (bytes < chunkBytesMin) return;
  if (bytes > chunkBytesMax) liveBufferBytes = Infinity;
  collector()({ type: 'minor' });
  const { external_memory: bufferBytes, used_heap_size: heapBytes } = getHeapStatistics();
  if (bufferBytes > liveBufferBytes + limits.oldBufferBytes && heapBytes < collectedHeapBytesMax) {
    collectGarbage();
    trimAllocator();
    liveBufferBytes = getHeapStatistics().external_memory;
  } else liveBufferBytes = Math.min(liveBufferBytes, bufferBytes);
};

/** Batches of small writes stay below this. */
const largeMessageBytes = 192 * 1024;
const relaxedMs = 2000;
/** With less than the minimum, the collections that are saved would not be worth the memory. */
const relaxedGarbage = { budgetShare: 1 / 16, bytesMin: 64 * mib, bytesMax: 160 * mib };
/** 0 if this thread must always keep `tightLimits`. */
let relaxedGarbageBytes = 0;
/** Set while the limits are relaxed. */
let relaxTimer: NodeJS.Timeout | undefined;

/**
 * Lets this thread keep more garbage while large messages pass, if its budget has room for that. A
 * node holds each entry until it is old, so it would mark its whole heap for each megabyte.
 */
export const fitCollectionsToBudget = (budgetBytes: number): void => {
  const { budgetShare, bytesMin, bytesMax } = relaxedGarbage;
  const bytes = Math.min(budgetBytes * budgetShare, bytesMax);
  relaxedGarbageBytes = bytes < bytesMin ? 0 : bytes;
};

const relax = (): void => {
  if (relaxTimer !== undefined) {
    relaxTimer.refresh();
    return;
  }
  relaxTimer = setTimeout(tighten, relaxedMs).unref();
  // V8 counts buffers against the growth of the heap, so they get only a part of it.
  limits = { bytesPerCollection: 8 * mib, oldBufferBytes: 0.6 * relaxedGarbageBytes };
  applyHeapGrowth(growthPercent.wanted);
};

/** The next bytes that are counted collect what has piled up. */
const tighten = (): void => {
  limits = tightLimits;
  relaxTimer = undefined;
  applyHeapGrowth(growthPercent.wanted);
};

/** A measurement takes about 10 µs. */
const measureIntervalMs = 10;

/** Near the budget, a process that has grown by less is not worth the pause of a collection. */
const grownBytesMin = 4 * mib;

/** The memory that finished work leaves in a process. Measuring covers every cache at once. */
export class Leftovers {
  readonly #emptyCaches: () => void;
  readonly #bytesMax: number;
  /** The size of the process without them. */
  #baseBytes = process.memoryUsage.rss();
  readonly #startBytes = this.#baseBytes;
  #nextMeasureMs = 0;

  constructor(emptyCaches: () => void, bytesMax = 64 * mib) {
    this.#emptyCaches = emptyCaches;
    this.#bytesMax = bytesMax;
  }

  /** Whether to call `free`. It is cheap enough for every statement. */
  readonly areLarge = (): boolean => {
    const now = performance.now();
    if (now < this.#nextMeasureMs) return false;
    if (this.#measure() > this.#bytesMax) return true;
    this.#nextMeasureMs = now + measureIntervalMs;
    return false;
  };

  /** Returns garbage to the system and, if that is too little, the caches too. */
  free(): Promise<void> {
    return this.#freeDownTo(this.#bytesMax / 2);
  }

  /** The same near the memory budget, if the process has grown. It skips a call during another. */
  async freeAll(): Promise<void> {
    if (this.#nextMeasureMs === Infinity) return;
    // A base far above the start may include work that was running then, and is garbage now.
    const mayHideWork = this.#baseBytes > this.#startBytes + this.#bytesMax / 2;
    if (mayHideWork || this.#measure() > grownBytesMin) await this.#freeDownTo(grownBytesMin);
  }

  async #freeDownTo(bytes: number): Promise<void> {
    this.#nextMeasureMs = Infinity;
    await returnMemory(collectGarbage);
    if (this.#measure() > bytes) await this.#shrink();
    this.#nextMeasureMs = 0;
  }

  async #shrink(): Promise<void> {
    this.#emptyCaches();
    await returnMemory(shrinkHeap);
    this.#baseBytes = process.memoryUsage.rss();
  }

  #measure(): number {
    const bytes = process.memoryUsage.rss();
    this.#baseBytes = Math.min(this.#baseBytes, bytes);
    return bytes - this.#baseBytes;
  }
}

const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

const returnMemory = async (collectHeap: () => void): Promise<void> => {
  // The caller's stack may refer to the work, and native objects are finalized a turn later.
  await nextTurn();
  collectHeap();
  await nextTurn();
  trimAllocator();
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

/** A process is idle if its event loop was busy for at most this share of the time. */
const idleUtilizationMax = 0.03;

/**
 * Collects all garbage whenever V8 has not for `intervalMs`. Under a light load, TLS connections
 * and certificates would pile up for minutes. A process that has become idle also shrinks its heap.
 * The memory of collected buffers returns to the system once in each interval, whatever the load.
 */
export const collectRegularly = (intervalMs = 30_000): void => {
  // One live block above the freed ones would make glibc keep them all, up to 80 MiB in a node.
  setInterval(trimAllocator, intervalMs).unref();
  const heapBytes = (): number => getHeapStatistics().total_physical_size;
  let shrunkBytes = heapBytes();
  let since = performance.eventLoopUtilization();
  const timer = setInterval(() => {
    const isIdle = performance.eventLoopUtilization(since).utilization <= idleUtilizationMax;
    if (!isIdle || heapBytes() < shrunkBytes + 8 * mib) return startCollection();
    shrinkHeap();
    shrunkBytes = heapBytes();
  }, intervalMs).unref();
  afterFullCollections(() => {
    since = performance.eventLoopUtilization();
    timer.refresh();
  });
};

/**
 * Call it before the first request. When many wait at once, as for a first login, V8 concludes that
 * their objects live long. It would then create them in the old generation, where each keeps its
 * whole request alive until a full collection.
 */
export const disablePretenuring = (): void =>
  setFlagsFromString('--no-allocation-site-pretenuring');

/** For a command that streams a file. V8 would grow the young generation to 64 MiB. */
export const keepYoungGenerationSmall = (): void =>
  setFlagsFromString('--semi-space-growth-factor=1');

/** Delays the flag change until startup has loaded its modules. */
const startupMs = 4000;

/** Less would mean nearly continuous collections while a large request is parsed. */
const growthPercentMin = 20;

/** The flag belongs to the process. 0 lets V8 choose. */
const growthPercent = { usual: 0, wanted: 0, current: 0 };

const percentOfHeap = (bytes: number): number => Math.floor((100 * bytes) / oldGenerationBytes());

/** While large messages pass, the heap may grow by more than `wantedPercent`. */
const applyHeapGrowth = (wantedPercent: number): void => {
  growthPercent.wanted = wantedPercent;
  const relaxedPercent = relaxTimer === undefined ? 0 : percentOfHeap(relaxedGarbageBytes);
  const percent = Math.max(wantedPercent, relaxedPercent);
  if (percent === growthPercent.current) return;
  growthPercent.current = percent;
  setFlagsFromString(`--heap-growing-percent=${percent}`);
};

/**
 * Lets the heap exceed its live size by `percent` before a full collection. V8 alone chooses from
 * 10%, which means several collections per second under heavy I/O, to 300%, at which garbage
 * accumulates for many minutes.
 */
export const setHeapGrowth = (percent: number): void => {
  setTimeout(() => {
    growthPercent.usual = percent;
    resetHeapGrowth();
  }, startupMs).unref();
};

/**
 * Lowers that percentage, to aim at no more garbage than this. Call it regularly while the heap is
 * large. Unlike a forced collection, V8's own are incremental, so other work hardly waits for them.
 * This is no hard limit: V8 reads the percentage at the end of its next full collection.
 */
export const limitHeapGrowth = (garbageBytes: number): void => {
  const fittingPercent = percentOfHeap(garbageBytes);
  applyHeapGrowth(Math.min(Math.max(fittingPercent, growthPercentMin), growthPercent.usual));
};

/** Undoes {@link limitHeapGrowth}. */
export const resetHeapGrowth = (): void => applyHeapGrowth(growthPercent.usual);
