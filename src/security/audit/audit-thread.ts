// The thread that writes the audit log. All pending events share one write and one sync. After a
// failure it keeps them for the next call, and counts those that overflow its buffer as lost.
import { workerData } from 'node:worker_threads';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { serveThread } from '#base/ipc/thread.ts';
import { type AuditEvent, isAboutReads } from './audit-event.ts';
import {
  type AuditPosition,
  AuditWriter,
  type AuditWriterOptions,
  describeWriteError,
} from './audit-writer.ts';
import type { ChainHead } from './chain.ts';

/** The `workerData` of the thread. */
export interface AuditThreadOptions extends Omit<AuditWriterOptions, 'files' | 'clock'> {
  /** The final state of the previous thread, if there was one. */
  readonly previous?: { readonly position: AuditPosition | undefined; readonly lost: number };
}

/** The result of a write. All events so far are durable if `fault` is empty. */
export interface AuditWriteResult {
  readonly fault: string;
  readonly head: ChainHead;
  /** Absent after a fault. */
  readonly position: AuditPosition | undefined;
  /** Events dropped since startup. */
  readonly lost: number;
  /** How often another program has removed or changed the file. */
  readonly externalChanges: number;
}

/** The maximum number of buffered events. Reads are dropped first. */
const backlogMax = 10_000;

const { previous, ...options } = workerData as AuditThreadOptions;
const writer = new AuditWriter(
  { ...options, files: systemFiles, clock: systemClock },
  previous?.position,
);
/** Unwritten events, oldest first. */
let pendingEvents: AuditEvent[] = [];
let lostSinceLastWrite = 0;
let lostTotal = previous?.lost ?? 0;
let nextWrite: Promise<AuditWriteResult> | undefined;

const resultOf = (fault: string): AuditWriteResult => ({
  fault,
  head: writer.head,
  position: fault === '' ? writer.position : undefined,
  lost: lostTotal,
  externalChanges: writer.externalChanges,
});

const writePending = (): AuditWriteResult => {
  nextWrite = undefined;
  if (pendingEvents.length === 0) return resultOf('');
  try {
    const lostEvent: AuditEvent = {
      event: 'lost',
      detail: `${lostSinceLastWrite} events were dropped`,
    };
    writer.append(lostSinceLastWrite > 0 ? [...pendingEvents, lostEvent] : pendingEvents);
    pendingEvents = [];
    lostSinceLastWrite = 0;
    return resultOf('');
  } catch (error) {
    // The file stays open, so that the next attempt overwrites the partial write.
    const excess = Math.max(0, pendingEvents.length - backlogMax);
    lostSinceLastWrite += excess;
    lostTotal += excess;
    const others = pendingEvents.filter((event) => !isAboutReads(event));
    pendingEvents = [...others, ...pendingEvents.filter(isAboutReads)].slice(0, backlogMax);
    return resultOf(describeWriteError(error));
  }
};

const service = {
  /** Writes these events, after those of failed calls. */
  write: (events: readonly AuditEvent[]): Promise<AuditWriteResult> => {
    pendingEvents.push(...events);
    nextWrite ??= new Promise((resolve) => setImmediate(resolve)).then(writePending);
    return nextWrite;
  },
};

export type AuditService = typeof service;

serveThread(service);
