// Which events change each node metric, and which must not.

import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { collectGarbage } from '#base/io/garbage-collector.ts';
import { cryptoRandom } from '#base/io/random.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import { ProcessMetrics, residentSamples } from '#base/telemetry/process-metrics.ts';
import { prepareDatabaseFiles } from '#db/storage/database-files.ts';
import { WriterMetrics } from '#db/workers/writer/writer-metrics.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { Role, SoftState } from '#raft/ready.ts';
import { type Entry, logIndex, nodeId, term } from '#raft/types.ts';
import type { LogEvents } from '#replication/consensus.ts';
import { RaftMetrics } from '#replication/raft-metrics.ts';
import { diskSamples } from '#server/disk/disk-monitor.ts';
import { createDriver } from '#test/replication/events.ts';

const effects = { files: systemFiles, random: cryptoRandom, clock: systemClock };

const sampleValue = (samples: readonly Sample[], name: string): number | undefined =>
  samples.find((sample) => sample.name === name)?.value;

const state = (role: Role, number: number, leader?: string): SoftState => ({
  role,
  term: term(number),
  leader: leader === undefined ? undefined : nodeId(leader),
});

const barriers = (...indexes: readonly number[]): readonly Entry[] =>
  indexes.map((index) => ({
    index: logIndex(index),
    term: term(1),
    kind: 'barrier',
    data: Buffer.alloc(0),
  }));

const createRaftMetrics = (monotonicMs = () => 0) => {
  const [driver, logEvents] = [createDriver(), new EventEmitter<LogEvents>()];
  return { metrics: new RaftMetrics(driver, logEvents, { monotonicMs }), driver, logEvents };
};

test('a campaign counts once regardless of its PreVote result, as does an unchanged leader', () => {
  const { metrics, driver } = createRaftMetrics();
  driver.emit('role', state('follower', 1, 'n2'));
  driver.emit('role', state('pre-candidate', 1));
  driver.emit('role', state('candidate', 2));
  driver.emit('role', state('leader', 2, 'n1'));
  driver.emit('role', state('follower', 3));
  driver.emit('role', state('follower', 3, 'n1'));
  const samples = metrics.samples();
  assert.equal(sampleValue(samples, 'stockade_raft_campaigns_total'), 1);
  assert.equal(sampleValue(samples, 'stockade_raft_elections_won_total'), 1);
  assert.equal(sampleValue(samples, 'stockade_raft_leader_changes_total'), 2);
});

test('commit latency is measured per batch on the leader only', () => {
  let nowMs = 0;
  const { metrics, driver } = createRaftMetrics(() => nowMs);
  const count = (): number | undefined =>
    sampleValue(metrics.samples(), 'stockade_raft_commit_duration_seconds_count');
  driver.emit('append', barriers(1));
  driver.emit('commit', logIndex(1));
  assert.equal(count(), 0);
  driver.emit('role', state('leader', 2, 'n1'));
  driver.emit('append', barriers(2, 3));
  driver.emit('append', barriers(4));
  nowMs = 30;
  driver.emit('commit', logIndex(3));
  assert.equal(count(), 1);
  assert.equal(sampleValue(metrics.samples(), 'stockade_raft_commit_duration_seconds_sum'), 0.03);
  // After leadership is lost, pending batches may never commit.
  driver.emit('role', state('follower', 3, 'n2'));
  driver.emit('commit', logIndex(4));
  assert.equal(count(), 1);
});

test('log syncs are recorded by duration', () => {
  const { metrics, logEvents } = createRaftMetrics();
  logEvents.emit('synced', 400);
  logEvents.emit('synced', 30_000);
  const samples = metrics.samples();
  const upTo = (le: string): number | undefined =>
    samples.find(
      ({ name, labels }) =>
        name === 'stockade_log_sync_duration_seconds_bucket' && labels['le'] === le,
    )?.value;
  assert.deepEqual([upTo('0.0005'), upTo('0.025'), upTo('0.05'), upTo('+Inf')], [1, 1, 2, 2]);
  assert.equal(sampleValue(samples, 'stockade_log_last_sync_seconds'), 0.03);
});

test('a process reports memory, CPU and descriptors, and an exited one reports no memory', () => {
  const samples = new ProcessMetrics('writer', systemFiles, () => 0).samples();
  assert.ok((sampleValue(samples, 'stockade_process_resident_memory_bytes') ?? 0) > 10_000_000);
  assert.ok((sampleValue(samples, 'stockade_process_cpu_seconds_total') ?? 0) > 0);
  assert.ok(samples.every(({ labels }) => labels['process'] === 'writer'));
  if (process.platform !== 'linux') return;
  assert.ok((sampleValue(samples, 'stockade_process_open_fds') ?? 0) > 2);
  const [own] = residentSamples('reader', [process.pid, 2 ** 30], systemFiles);
  assert.ok((own?.value ?? 0) > 10_000_000);
  assert.deepEqual(residentSamples('reader', [2 ** 30], systemFiles), []);
});

test('the live heap follows what is retained and ignores garbage, and anonymous memory includes it', async () => {
  const metrics = new ProcessMetrics('writer', systemFiles, () => 0);
  const mibOf = (name: string) =>
    (sampleValue(metrics.samples(), `stockade_process_${name}_bytes`) ?? 0) / 2 ** 20;
  const liveMibAfterCollection = async (): Promise<number> => {
    const before = mibOf('live_heap');
    collectGarbage();
    while (mibOf('live_heap') === before) await setImmediate();
    return mibOf('live_heap');
  };
  const empty = await liveMibAfterCollection();
  const retained = [new Array<number>(5 * 2 ** 20).fill(0.5)];
  const full = await liveMibAfterCollection();
  assert.ok(Math.abs(full - empty - 40) < 5, `${empty} to ${full} MiB`);
  assert.ok(mibOf('anonymous_memory') > 40 && mibOf('anonymous_memory') < mibOf('resident_memory'));
  retained.pop();
  assert.ok((await liveMibAfterCollection()) < empty + 5);
});

test('the writer counts batches, entries and checkpoints, and disk usage comes from file sizes', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-metrics-'));
  context.after(() => rmSync(directory, { recursive: true }));
  prepareDatabaseFiles(directory, effects);
  const writer = openWriter({ dataDirectory: directory, ...effects });
  const metrics = new WriterMetrics(() => 0);
  metrics.commit(0, () => writer.apply(barriers(1, 2).map((entry) => ({ ...entry, render: 0 }))));
  metrics.maintain(writer);
  const samples = metrics.samples();
  assert.equal(sampleValue(samples, 'stockade_writer_batch_duration_seconds_count'), 1);
  assert.equal(sampleValue(samples, 'stockade_writer_entries_total'), 2);
  // The WAL is too small to be checkpointed.
  assert.equal(sampleValue(samples, 'stockade_wal_checkpoint_duration_seconds_count'), 0);
  metrics.maintain({ ...writer, maintain: () => true });
  assert.equal(sampleValue(metrics.samples(), 'stockade_wal_checkpoint_duration_seconds_count'), 1);
  const space = { freeBytes: 5, totalBytes: 9 };
  const before = diskSamples(directory, space, systemFiles);
  assert.ok((sampleValue(before, 'stockade_wal_bytes') ?? 0) > 0);
  assert.equal(sampleValue(before, 'stockade_disk_total_bytes'), 9);
  // No log exists yet, so its size is omitted rather than zero.
  assert.equal(sampleValue(before, 'stockade_log_bytes'), undefined);
  mkdirSync(join(directory, 'raft'));
  writeFileSync(join(directory, 'raft', 'segment'), Buffer.alloc(1234));
  assert.equal(sampleValue(diskSamples(directory, space, systemFiles), 'stockade_log_bytes'), 1234);
  writer.close();
});
