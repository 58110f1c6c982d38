// The process that stores a leader's log entries. It exits when its IPC channel closes.

import type { StoreSettings } from '#backup/store/backup-store.ts';
import { rangesOf, readCatalog } from '#backup/store/catalog.ts';
import type { TimelineId } from '#backup/store/object-names.ts';
import { openStore } from '#backup/store/open-store.ts';
import { invariant } from '#invariant.ts';
import { systemEffects } from '#io/effects.ts';
import { serveJob } from '#ipc/job.ts';
import type { Entry } from '#raft/types.ts';
import { SegmentWriter } from './segments.ts';

let writer: SegmentWriter | undefined;

const service = {
  /** The first call. Returns what the store holds of the cluster's newest timeline. */
  open: async ({ settings, cluster }: { settings: StoreSettings; cluster: string }) => {
    const store = await openStore(settings, systemEffects.files, new AbortController().signal);
    writer = new SegmentWriter(store, settings.recipients, systemEffects.clock);
    const catalog = await readCatalog(store, cluster);
    const timeline = catalog.runs.at(-1)?.timeline ?? 0;
    const run = catalog.runs.findLast(
      (one) => one.timeline === timeline && one.segments.length > 0,
    );
    return {
      timeline,
      startIndex: run?.startIndex ?? 0,
      lastSegment: run?.segments.at(-1),
      ranges: rangesOf(catalog),
    };
  },

  append: ({ timeline, entries }: { timeline: TimelineId; entries: readonly Entry[] }) => {
    invariant(writer !== undefined, 'the first call opens the store');
    return writer.append(timeline, entries);
  },
};

export type ArchiveService = typeof service;

serveJob(service);
