// Free-space levels and the reserve file, with real files and a simulated disk size.

import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import type { LogEvents } from '#replication/consensus.ts';
import {
  DiskMonitor,
  type DiskMonitorOptions,
  freeReserveForStart,
} from '#server/disk/disk-monitor.ts';
import {
  type DiskLevel,
  levelOf,
  Quota,
  ReserveFile,
  reserveFileName,
} from '#server/disk/disk-space.ts';
import { eventually } from '#test/harness/wait.ts';
import { createDriver } from '#test/replication/events.ts';

const mib = 1024 * 1024;
const gib = 1024 * mib;

test('each threshold is the smaller of a share and a fixed size, with hysteresis', () => {
  const levelAt = (freeBytes: number, totalBytes: number, before: DiskLevel = 'ok'): DiskLevel =>
    levelOf({ freeBytes, totalBytes }, before);
  // A large disk: 1 GiB and 256 MiB.
  assert.equal(levelAt(gib, 1000 * gib), 'ok');
  assert.equal(levelAt(gib - 1, 1000 * gib), 'low');
  assert.equal(levelAt(256 * mib, 1000 * gib), 'low');
  assert.equal(levelAt(256 * mib - 1, 1000 * gib), 'critical');
  // A small disk: 10% and 2.5%.
  assert.equal(levelAt(0.1 * gib, gib), 'ok');
  assert.equal(levelAt(0.1 * gib - 1, gib), 'low');
  assert.equal(levelAt(0.025 * gib - 1, gib), 'critical');
  assert.equal(levelAt(0, 0), 'ok', 'a file system that reports no size is never low');
  // Free space is increasing.
  assert.equal(levelAt(1.04 * gib, 1000 * gib, 'low'), 'low');
  assert.equal(levelAt(1.06 * gib, 1000 * gib, 'low'), 'ok');
  assert.equal(levelAt(260 * mib, 1000 * gib, 'critical'), 'critical');
  assert.equal(levelAt(280 * mib, 1000 * gib, 'critical'), 'low');
  assert.equal(levelAt(2 * gib, 1000 * gib, 'critical'), 'ok');
});

/** Real files on a simulated 200 GiB disk, whose free space comes from `space`. */
const createDisk = (space: { freeBytes: number }): FileSystem => ({
  ...systemFiles,
  space: () => ({ ...space, totalBytes: 200 * gib }),
});

const inDirectory = async (body: (directory: string) => Promise<void> | void): Promise<void> => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-disk-'));
  try {
    await body(directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
};

test('the reserve is written in chunks, resumes after an interruption and is released once', () =>
  inDirectory((directory) => {
    const files = createDisk({ freeBytes: 100 * gib });
    const space = files.space(directory);
    const first = new ReserveFile(files, directory);
    assert.equal(first.fillChunk(space), true);
    assert.equal(first.bytes, mib);
    first.close();
    const second = new ReserveFile(files, directory);
    let chunks = 1;
    while (second.fillChunk(space)) chunks += 1;
    assert.equal(chunks, 63);
    assert.equal(second.bytes, 64 * mib);
    // A sparse file would not reserve any space.
    assert.ok(statSync(join(directory, reserveFileName)).blocks * 512 >= 64 * mib);
    assert.equal(second.fillChunk(space), false);
    assert.equal(second.release(), true);
    assert.equal(second.release(), false);
    assert.equal(second.bytes, 0);
  }));

test('startup frees the reserve only if the disk is too full to start', () =>
  inDirectory((directory) => {
    const space = { freeBytes: 100 * gib };
    const files = createDisk(space);
    const reserve = new ReserveFile(files, directory);
    while (reserve.fillChunk(files.space(directory)));
    assert.equal(freeReserveForStart(files, directory), false);
    assert.equal(reserve.bytes, 64 * mib);
    space.freeBytes = 64 * mib - 1;
    assert.equal(freeReserveForStart(files, directory), true);
    assert.equal(reserve.bytes, 0);
    assert.equal(freeReserveForStart(files, directory), false);
  }));

/** A monitor whose log has no pending appends by default. */
const createMonitor = (
  options: Partial<DiskMonitorOptions> & Pick<DiskMonitorOptions, 'files' | 'directory'>,
): DiskMonitor => {
  const log = createLogger('silent', 'json', { node: 'n', part: 'node' });
  const alarms = new Alarms(log, () => 0);
  return new DiskMonitor({
    log,
    alarms,
    raftLog: { hold: () => undefined },
    quota: new Quota({ bytesMax: 0, usedBytes: () => undefined, alarms }),
    segmentBytes: 16 * mib,
    reusableBytes: () => undefined,
    logEvents: new EventEmitter(),
    driver: createDriver(),
    sequencer: { outcomesUnknown: () => undefined },
    whenWritable: (done) => done(),
    leadership: { isLeader: true },
    followers: { blockingFullVoters: [], blockingLowVoters: [] },
    ...options,
  });
};

test('at the critical level the monitor suspends the log, reports the fault and finally frees the reserve; recovery undoes this', () =>
  inDirectory(async (directory) => {
    const space = { freeBytes: 100 * gib };
    const held: boolean[] = [];
    const monitor = createMonitor({
      files: createDisk(space),
      directory,
      raftLog: { hold: (value) => held.push(value) },
    });
    monitor.start();
    try {
      await eventually('the reserve is complete', () =>
        Promise.resolve(monitor.reserveBytes === 64 * mib),
      );
      space.freeBytes = gib - 1;
      monitor.poll();
      assert.equal(monitor.state.level, 'low');
      assert.deepEqual([held, monitor.isFull], [[false, false], false]);
      space.freeBytes = 200 * mib;
      monitor.poll();
      assert.equal(monitor.state.level, 'critical');
      assert.equal(held.at(-1), true);
      assert.equal(monitor.isFull, true);
      assert.equal(monitor.reserveBytes, 64 * mib);
      space.freeBytes = 10 * mib;
      monitor.poll();
      assert.equal(monitor.reserveBytes, 0);
      space.freeBytes = 10 * gib;
      monitor.poll();
      assert.equal(monitor.state.level, 'ok');
      assert.equal(held.at(-1), false);
      await eventually('the reserve is recreated', () =>
        Promise.resolve(monitor.reserveBytes === 64 * mib),
      );
    } finally {
      monitor.stop();
    }
  }));

test('a stalled append raises an alarm and refuses writes until it completes', () =>
  inDirectory((directory) => {
    const log = createLogger('silent', 'json', { node: 'n', part: 'node' });
    const alarms = new Alarms(log, () => 0);
    let pendingAppend: number | undefined = 1;
    const monitor = createMonitor({
      files: createDisk({ freeBytes: 100 * gib }),
      directory,
      alarms,
      driver: Object.defineProperty(createDriver(), 'pendingAppend', { get: () => pendingAppend }),
    });
    const poll = (times: number): void => {
      for (let polls = 0; polls < times; polls++) monitor.poll();
    };
    for (; pendingAppend < 20; pendingAppend++) monitor.poll();
    assert.equal(monitor.isStalled, false, 'a slow disk still makes progress');
    poll(5);
    assert.equal(monitor.isStalled, false);
    assert.equal(monitor.writeRefusal(false), undefined);
    poll(1);
    assert.equal(monitor.isStalled, true);
    assert.match(alarms.active[0]?.message ?? '', /The disk does not respond/);
    assert.equal(monitor.writeRefusal(true)?.code, 'not_ready');
    assert.equal(monitor.stalledTicks, 5);
    pendingAppend = undefined;
    poll(1);
    assert.equal(monitor.isStalled, false);
    assert.deepEqual(alarms.active, []);
    assert.equal(monitor.writeRefusal(false), undefined);
    monitor.stop();
  }));

test('a log that exceeds a file system quota is full at once', () =>
  inDirectory((directory) => {
    const logEvents = new EventEmitter<LogEvents>();
    const monitor = createMonitor({
      logEvents,
      files: createDisk({ freeBytes: 100 * gib }),
      directory,
    });
    logEvents.emit('diskFull', true);
    assert.equal(monitor.isFull, true);
    assert.equal(monitor.writeRefusal(true)?.code, 'disk_full');
    logEvents.emit('diskFull', false);
    assert.equal(monitor.writeRefusal(false), undefined);
    monitor.stop();
  }));

test('the last level is kept if free space cannot be measured', () =>
  inDirectory((directory) => {
    const space = { freeBytes: 500 * mib };
    const disk = createDisk(space);
    let fails = false;
    const files: FileSystem = {
      ...disk,
      space: (path) => {
        if (fails) throw Object.assign(new Error('EIO: i/o error, statfs'), { code: 'EIO' });
        return disk.space(path);
      },
    };
    const monitor = createMonitor({ files, directory });
    fails = true;
    monitor.poll();
    assert.equal(monitor.state.level, 'low');
    monitor.stop();
  }));

test('a frozen file system is a stall even without a pending append', () =>
  inDirectory((directory) => {
    const probes: (() => void)[] = [];
    const events: string[] = [];
    const monitor = createMonitor({
      files: createDisk({ freeBytes: 100 * gib }),
      directory,
      whenWritable: (thaw) => probes.push(thaw),
      alarms: { raise: (name) => events.push(name), clear: () => undefined },
    });
    for (let polls = 0; polls < 7; polls++) monitor.poll();
    assert.deepEqual([probes.length, monitor.canAppend], [1, false]);
    assert.deepEqual([events, monitor.isStalled], [['log_stalled'], true]);
    probes[0]?.();
    monitor.poll();
    assert.equal(monitor.canAppend, true);
  }));

test('low space raises an alarm, and a disk that accepts no appends makes the node unready', () =>
  inDirectory((directory) => {
    const space = { freeBytes: 100 * gib };
    const alarms = new Alarms(createLogger('silent', 'json', { node: 'n', part: 'node' }), () => 0);
    const monitor = createMonitor({ files: createDisk(space), directory, alarms });
    const stateAt = (freeBytes: number) => {
      space.freeBytes = freeBytes;
      monitor.poll();
      return `${alarms.active.map(({ name }) => name).join()} ${monitor.canAppend}`;
    };
    const states = [500 * mib, 100 * mib, 100 * gib].map(stateAt);
    monitor.stop();
    assert.deepEqual(states, ['disk_full true', 'disk_full false', ' true']);
  }));

test('on a low disk, free pages count only while the logs have space above the critical level', () =>
  inDirectory(async (directory) => {
    const space = { freeBytes: gib - mib };
    let reusable = 0;
    const fullVoters: NodeId[] = [];
    const monitor = createMonitor({
      followers: { blockingFullVoters: fullVoters, blockingLowVoters: [] },
      files: createDisk(space),
      directory,
      reusableBytes: () => Promise.resolve(reusable),
    });
    const acceptsWrites = async (): Promise<boolean> => {
      monitor.poll();
      await new Promise((resolve) => setImmediate(resolve));
      return monitor.writeRefusal(false) === undefined;
    };
    assert.equal(await acceptsWrites(), false);
    reusable = 50 * gib;
    assert.equal(await acceptsWrites(), true);
    space.freeBytes = 300 * mib;
    assert.equal(await acceptsWrites(), false);
    assert.equal(monitor.writeRefusal(true), undefined);
    fullVoters.push(nodeId('n2'), nodeId('n3'));
    monitor.poll();
    assert.match(monitor.writeRefusal(true)?.message ?? '', /n2, n3 are full/);
    monitor.stop();
  }));
