// The load process. It parses, runs and validates untrusted input, and can be killed at any time.

import { invariant } from '#base/invariant.ts';
import { systemEffects } from '#base/io/effects.ts';
import { releaseMemory } from '#base/io/garbage-collector.ts';
import { lowerPriority } from '#base/io/proc.ts';
import { type ChunkRange, readRange, serveJob } from '#base/ipc/job.ts';
import { loadRequestStatementsMax } from '#base/limits.ts';
import { Upload } from '#db/load/upload.ts';
import { useStoredSqlite } from '#db/storage/stored-sqlite.ts';
import type { PlanOptions } from '#protocol/backend.ts';

let started: Upload | undefined;

const upload = (): Upload => {
  invariant(started !== undefined, 'a load is started first');
  return started;
};

const service = {
  start: (dataDirectory: string): void => {
    useStoredSqlite(dataDirectory, systemEffects.files);
    started = new Upload({ dataDirectory, ...systemEffects });
  },
  write: (bytes: Uint8Array) => upload().write(bytes),
  plan: (options: PlanOptions) => {
    const plan = upload().plan(options);
    // A load that holds the write lock keeps its priority: other writes wait for it.
    if (plan.kind === 'replace') lowerPriority();
    // The other processes of the node are about to need this memory.
    if (plan.kind === 'write' && plan.lines.length > loadRequestStatementsMax) releaseMemory();
    return plan;
  },
  build: () => upload().build(Date.now()),
  read: (range: ChunkRange) => readRange(upload(), range),
};

export type LoadService = typeof service;

serveJob(service, () => started?.close());
