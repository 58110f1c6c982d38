// The console's charts read what the server's metrics write.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatMetrics } from '#base/telemetry/exposition.ts';
import { families } from '#base/telemetry/families.ts';
import { Histogram } from '#base/telemetry/histogram.ts';
import { histogramFrom, histogramSince, quantileMs, totalOf } from '#console/api/metrics.ts';

test('rates and quantiles count only SQL requests between two readings', () => {
  const routes = new Map(
    ['/db/query', '/v3/cursor', '/status'].map((route) => [route, new Histogram()]),
  );
  const read = () => {
    const samples = [...routes].flatMap(([route, each]) =>
      each.samples('stockade_http_request_duration_seconds', { route }),
    );
    return histogramFrom(formatMetrics(families, samples));
  };
  for (const each of routes.values()) each.observe(30);
  const before = read();
  for (const each of routes.values()) for (let count = 0; count < 20; count++) each.observe(0.002);
  routes.get('/db/query')?.observe(0.9);
  const since = histogramSince(before, read());
  assert.equal(totalOf(since), 41);
  const [median, slowest] = [quantileMs(since, 0.5) ?? 0, quantileMs(since, 0.99) ?? 0];
  assert.ok(median > 1 && median < 4, `${median}`);
  assert.ok(slowest > 400 && slowest < 1100, `${slowest}`);
  assert.equal(quantileMs(histogramSince(read(), before), 0.5), null, 'after a restart');
});
