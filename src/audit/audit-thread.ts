// The thread that writes the audit log. All pending events share one write and one sync. After a
// failure it retries every second, and counts the events that overflow its buffer as lost.
import { parentPort, workerData } from 'node:worker_threads';
import { systemClock } from '#io/clock.ts';
import { systemFiles } from '#io/file-system.ts';
import type { AuditEvent } from './audit-event.ts';
import type { AuditBatch, AuditThreadOptions, AuditWriteResult } from './audit-log.ts';
import { AuditWriter, describeWriteError } from './audit-writer.ts';

/** The maximum number of buffered events. */
const backlogMax = 10_000;
const retryMs = 1000;

const { previous, ...options } = workerData as AuditThreadOptions;
const writer = new AuditWriter(
  { ...options, files: systemFiles, clock: systemClock },
  previous?.position,
);
/** Unwritten events, oldest first. */
let pendingEvents: AuditEvent[] = [];
let lastBatchNumber = 0;
let lostSinceLastWrite = 0;
let lostTotal = previous?.lost ?? 0;
let retryTimer: NodeJS.Timeout | undefined;
let isWriteScheduled = false;

const report = (result: Omit<AuditWriteResult, 'lastBatch' | 'lost' | 'externalChanges'>): void => {
  const counts = {
    lastBatch: lastBatchNumber,
    lost: lostTotal,
    externalChanges: writer.externalChanges,
  };
  parentPort?.postMessage({ ...counts, ...result } satisfies AuditWriteResult);
};

const write = (): void => {
  isWriteScheduled = false;
  clearTimeout(retryTimer);
  retryTimer = undefined;
  if (pendingEvents.length === 0) return;
  try {
    const lostEvent: AuditEvent = {
      event: 'lost',
      detail: `${lostSinceLastWrite} events were dropped`,
    };
    writer.append(lostSinceLastWrite > 0 ? [...pendingEvents, lostEvent] : pendingEvents);
    pendingEvents = [];
    lostSinceLastWrite = 0;
    report({ fault: '', head: writer.head, position: writer.position });
  } catch (error) {
    // The file stays open, so that the next attempt overwrites the partial write.
    const excess = Math.max(0, pendingEvents.length - backlogMax);
    lostSinceLastWrite += excess;
    lostTotal += excess;
    pendingEvents = pendingEvents.slice(0, backlogMax);
    report({ fault: describeWriteError(error), head: writer.head });
    retryTimer = setTimeout(write, retryMs);
  }
};

parentPort?.on('message', ({ batch, events }: AuditBatch) => {
  lastBatchNumber = batch;
  // Timestamp the events now, because writing them may be delayed.
  const time = new Date(systemClock.wallMs()).toISOString();
  pendingEvents.push(...events.map((event) => ({ ...event, time })));
  if (isWriteScheduled) return;
  isWriteScheduled = true;
  setImmediate(write);
});
