// The progress of a restore.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ProgressReporter } from '#backup/restore/progress-reporter.ts';

test('progress is reported at each interval, also while the restore is silent', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const lines: string[] = [];
  using reporter = new ProgressReporter(1000, (line) => lines.push(line.replace(/, \d+ s$/, '')));
  t.mock.timers.tick(1000);
  for (const done of [50, 100]) {
    reporter.update({ phase: 'downloading', done, total: 100 });
    t.mock.timers.tick(1000);
  }
  t.mock.timers.tick(1000);
  assert.deepEqual(lines, [
    'reading the backup',
    'downloading [###############               ] 50% of 100 bytes',
    'verifying the database',
    'verifying the database',
  ]);
});
