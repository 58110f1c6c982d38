// Per-process metrics: memory, CPU, file descriptors and event loop delay. All but the delay are
// measured on demand.

import type { FileSystem } from '#base/io/file-system.ts';
import { LiveHeap } from '#base/io/garbage-collector.ts';
import { residentBytesOf } from '#base/io/proc.ts';
import { AdaptiveTimer } from '#base/io/timers.ts';
import type { Sample } from './exposition.ts';
import { Histogram } from './histogram.ts';

/** The value of the `process` label. */
export type ProcessKind = 'node' | 'writer' | 'api' | 'reader';

/** Frequent enough to detect stalls. A process is idle below this share of busy time. */
const intervals = { busyMs: 100, idleMs: 500 };
const idleUtilizationMax = 0.05;

export class ProcessMetrics {
  readonly #kind: ProcessKind;
  readonly #files: FileSystem;
  readonly #delays = new Histogram();
  readonly #liveHeap = new LiveHeap();
  #lastMs: number;
  /** Cached for a second, because listing 10,000 descriptors takes 25 ms. */
  #descriptors = { atMs: Number.NEGATIVE_INFINITY, metrics: {} };

  /** @param nowMs a monotonic clock, milliseconds */
  constructor(kind: ProcessKind, files: FileSystem, nowMs: () => number) {
    this.#kind = kind;
    this.#files = files;
    this.#lastMs = nowMs();
    let loop = performance.eventLoopUtilization();
    const timer: AdaptiveTimer = new AdaptiveTimer(() => {
      const now = nowMs();
      this.#delays.observe(Math.max(0, now - this.#lastMs - timer.delayMs) / 1000);
      this.#lastMs = now;
      const { utilization } = performance.eventLoopUtilization(loop);
      loop = performance.eventLoopUtilization();
      return utilization > idleUtilizationMax;
    }, intervals);
  }

  samples(): readonly Sample[] {
    const labels = { process: this.#kind };
    const { user, system } = process.cpuUsage();
    if (this.#lastMs - this.#descriptors.atMs >= 1000) {
      this.#descriptors = { atMs: this.#lastMs, metrics: countDescriptors(this.#files) };
    }
    const values = {
      stockade_process_resident_memory_bytes: process.memoryUsage.rss(),
      stockade_process_anonymous_memory_bytes: residentBytesOf(process.pid, this.#files, 'RssAnon'),
      stockade_process_live_heap_bytes: this.#liveHeap.bytes,
      stockade_process_cpu_seconds_total: (user + system) / 1e6,
      ...this.#descriptors.metrics,
    };
    return [
      ...Object.entries(values).map(([name, value]) => ({ name, labels, value })),
      ...this.#delays.samples('stockade_process_loop_delay_seconds', labels),
    ];
  }
}

/** Empty on systems without /proc. */
const countDescriptors = (files: FileSystem): { readonly stockade_process_open_fds?: number } => {
  try {
    return { stockade_process_open_fds: files.list('/proc/self/fd').length };
  } catch {
    return {};
  }
};

/** Total resident memory of the given processes. Empty if unknown. */
export const residentSamples = (
  kind: ProcessKind,
  pids: readonly number[],
  files: FileSystem,
): readonly Sample[] => {
  const sizes = pids.map((pid) => residentBytesOf(pid, files)).filter((bytes) => bytes > 0);
  if (sizes.length === 0) return [];
  const value = sizes.reduce((sum, bytes) => sum + bytes, 0);
  return [{ name: 'stockade_process_resident_memory_bytes', labels: { process: kind }, value }];
};
