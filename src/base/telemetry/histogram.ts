// A Prometheus histogram of durations. Observing a value allocates nothing.
import type { Sample } from './exposition.ts';

/** Bucket bounds, in seconds. */
const bounds: readonly number[] = [
  0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
];

export class Histogram {
  /** One count per bound, plus the +Inf bucket. */
  readonly #counts = Array.from({ length: bounds.length + 1 }, () => 0);
  #sum = 0;

  /** A negative value, caused by a clock change, counts as zero. */
  observe(value: number): void {
    let bucket = 0;
    while (bucket < bounds.length && value > (bounds[bucket] ?? 0)) bucket += 1;
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#sum += Math.max(0, value);
  }

  /** Cumulative buckets, sum and count. */
  samples(name: string, labels: Readonly<Record<string, string>> = {}): readonly Sample[] {
    let count = 0;
    const buckets = this.#counts.map((bucketCount, bucket) => {
      count += bucketCount;
      const le = bucket < bounds.length ? String(bounds[bucket]) : '+Inf';
      return { name: `${name}_bucket`, labels: { ...labels, le }, value: count };
    });
    return [
      ...buckets,
      { name: `${name}_sum`, labels, value: this.#sum },
      { name: `${name}_count`, labels, value: count },
    ];
  }
}
