// The process that stores a leader's log entries, and inspects the store. It exits when its IPC
// channel closes.

import type { BackupStore, StoreSettings } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import type { Segment, TimelineId } from '#backup/store/object-names.ts';
import { openStore } from '#backup/store/open-store.ts';
import { type Expectation, inspectStore } from '#backup/watch/inspect-store.ts';
import { invariant } from '#invariant.ts';
import { systemEffects } from '#io/effects.ts';
import { serveJob } from '#ipc/job.ts';
import type { Entry } from '#raft/types.ts';
import { SegmentWriter } from './segments.ts';

let opened: { readonly store: BackupStore; readonly writer: SegmentWriter } | undefined;

const service = {
  /** The first call. Returns what the store holds of the cluster's newest timeline. */
  open: async ({ settings, cluster }: { settings: StoreSettings; cluster: string }) => {
    const store = await openStore(settings, systemEffects.files, new AbortController().signal);
    opened = { store, writer: new SegmentWriter(store, settings.recipients, systemEffects.clock) };
    const catalog = await readCatalog(store, cluster);
    const timeline = catalog.runs.at(-1)?.timeline ?? 0;
    const run = catalog.runs.findLast(
      (one) => one.timeline === timeline && one.segments.length > 0,
    );
    return {
      timeline,
      startIndex: run?.startIndex ?? 0,
      lastSegment: run?.segments.at(-1),
    };
  },

  append: ({ timeline, entries }: { timeline: TimelineId; entries: readonly Entry[] }) => {
    invariant(opened !== undefined, 'the first call opens the store');
    return opened.writer.append(timeline, entries);
  },

  /** `removeError` says why merged segments cannot be deleted, or is empty. */
  inspect: ({ last, expected }: { last: Segment; expected: Expectation }) => {
    invariant(opened !== undefined, 'the first call opens the store');
    const { store, writer } = opened;
    return writer.sweep(async (removeError) => ({
      ...(await inspectStore(store, last, expected)),
      removeError,
    }));
  },
};

export type ArchiveService = typeof service;

serveJob(service);
