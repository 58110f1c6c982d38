// The thread that writes the audit log. All pending events share one write and one sync. After a
// failure it retries every second, and counts the events that overflow its buffer as lost.
import { parentPort, workerData } from 'node:worker_threads';
import { systemClock } from '#io/clock.ts';
import { systemFiles } from '#io/file-system.ts';
import type { AuditEvent } from './audit-event.ts';
import type { AuditBatch, AuditThreadStart, AuditWritten } from './audit-log.ts';
import { AuditWriter, auditFaultOf } from './audit-writer.ts';

/** The maximum number of buffered events. */
const backlogMax = 10_000;
const retryMs = 1000;

const { previous, ...start } = workerData as AuditThreadStart;
const writer = new AuditWriter(
  { ...start, files: systemFiles, clock: systemClock },
  previous?.position,
);
/** Unwritten events with their batch numbers, oldest first. */
let waiting: AuditEvent[] = [];
let newest = 0;
let lost = 0;
let lostInAll = previous?.lost ?? 0;
let timer: NodeJS.Timeout | undefined;
let planned = false;

const report = (written: Omit<AuditWritten, 'upTo' | 'lost' | 'disturbances'>): void => {
  const counts = { upTo: newest, lost: lostInAll, disturbances: writer.disturbances };
  parentPort?.postMessage({ ...counts, ...written } satisfies AuditWritten);
};

const write = (): void => {
  planned = false;
  clearTimeout(timer);
  timer = undefined;
  if (waiting.length === 0) return;
  try {
    const note: AuditEvent = { event: 'lost', detail: `${lost} events were dropped` };
    writer.append(lost > 0 ? [...waiting, note] : waiting);
    waiting = [];
    lost = 0;
    report({ fault: '', head: writer.head, position: writer.position });
  } catch (error) {
    // The file stays open, so that the next attempt overwrites the partial write.
    const tooMany = Math.max(0, waiting.length - backlogMax);
    lost += tooMany;
    lostInAll += tooMany;
    waiting = waiting.slice(0, backlogMax);
    report({ fault: auditFaultOf(error), head: writer.head });
    timer = setTimeout(write, retryMs);
  }
};

parentPort?.on('message', ({ batch, events }: AuditBatch) => {
  newest = batch;
  // Timestamp the events now, because writing them may be delayed.
  const time = new Date(systemClock.wallMs()).toISOString();
  waiting.push(...events.map((event) => ({ ...event, time })));
  if (planned) return;
  planned = true;
  setImmediate(write);
});
