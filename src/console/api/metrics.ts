// Request rates and latencies, from two readings of `/metrics`.

/** The cumulative number of SQL requests, by the upper bound of their duration in seconds. */
export type Histogram = ReadonlyMap<number, number>;

const sqlBucket =
  /^stockade_http_request_duration_seconds_bucket\{le="([^"]+)",route="\/(?:db\/(?:query|execute|request|transaction)|v\d\/)[^"]*"\} (\S+)$/gm;

export const histogramFrom = (metrics: string): Histogram => {
  const histogram = new Map<number, number>();
  for (const [, le = '', count] of metrics.matchAll(sqlBucket)) {
    const bound = Number(le.replace('Inf', 'Infinity'));
    histogram.set(bound, (histogram.get(bound) ?? 0) + Number(count));
  }
  return histogram;
};

/** The requests between two readings. A restart, which resets the counts, yields none. */
export const histogramSince = (before: Histogram, after: Histogram): Histogram =>
  new Map(
    [...after].map(([bound, count]) => [bound, Math.max(0, count - (before.get(bound) ?? 0))]),
  );

export const totalOf = (histogram: Histogram): number =>
  histogram.get(Number.POSITIVE_INFINITY) ?? 0;

/** Interpolates as Prometheus's `histogram_quantile` does. Null without requests. */
export const quantileMs = (histogram: Histogram, quantile: number): number | null => {
  const rank = quantile * totalOf(histogram);
  if (rank === 0) return null;
  let [lowerBound, lowerCount] = [0, 0];
  for (const [bound, count] of histogram) {
    if (bound === Number.POSITIVE_INFINITY) break;
    if (count >= rank)
      return (
        1000 * (lowerBound + ((bound - lowerBound) * (rank - lowerCount)) / (count - lowerCount))
      );
    [lowerBound, lowerCount] = [bound, count];
  }
  return 1000 * lowerBound;
};
