// The archiver's requests to the store. They run in a process of their own (archive-main.ts).

import { Claim } from '#backup/forks/claim.ts';
import { type KnownEnd, surveyOf } from '#backup/forks/survey.ts';
import { DenialWriter } from '#backup/lineage/denials.ts';
import type { BackupStore, StoreSettings } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { type Marker, writeMarker } from '#backup/store/markers.ts';
import type { Segment } from '#backup/store/object-names.ts';
import { type Expectation, inspectStore } from '#backup/watch/inspect-store.ts';
import { invariant } from '#base/invariant.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { Entry } from '#raft/types.ts';
import { SegmentWriter } from './segments.ts';

interface OpenArchive {
  readonly store: BackupStore;
  readonly cluster: string;
  readonly writer: SegmentWriter;
  readonly claim: Claim;
  readonly denials: DenialWriter;
}

interface AppendRequest {
  readonly timeline: number;
  readonly entries: readonly Entry[];
  readonly isBeginning: boolean;
}

export const createArchiveService = (
  openStore: (settings: StoreSettings) => Promise<BackupStore>,
  { clock, random }: Pick<NodeEffects, 'clock' | 'random'>,
) => {
  let archive: OpenArchive | undefined;

  const opened = (): OpenArchive => {
    invariant(archive !== undefined, 'the first call opens the store');
    return archive;
  };

  return {
    /** The first call. `cluster` is a short ID. */
    open: async ({ settings, cluster }: { settings: StoreSettings; cluster: string }) => {
      const store = await openStore(settings);
      const writer = new SegmentWriter(store, settings.recipients, clock);
      const denials = new DenialWriter(store, settings.recipients);
      archive = { store, cluster, writer, denials, claim: new Claim(store, cluster, random) };
    },

    takeClaim: () => opened().claim.take(),
    isClaimLost: () => opened().claim.isLost(),
    mark: (marker: Marker) => writeMarker(opened().store, marker),

    survey: ({ known }: { known: KnownEnd | undefined }) => {
      const { store, cluster, writer } = opened();
      return writer.sweep(async () => surveyOf(await readCatalog(store, cluster), cluster, known));
    },

    append: ({ timeline, entries, isBeginning }: AppendRequest) => {
      const { cluster, writer } = opened();
      return writer.append({ cluster, timeline }, entries, isBeginning);
    },

    /** `removeError` says why merged segments cannot be deleted, or is empty. */
    inspect: async ({ last, expected }: { last: Segment; expected: Expectation }) => {
      const { store, writer, denials } = opened();
      const inspection = await writer.sweep(async (removeError) => ({
        ...(await inspectStore(store, last, expected)),
        removeError,
      }));
      const { denyList } = expected;
      if (denyList !== undefined) await denials.update(inspection.survey.markers, last, denyList);
      return inspection;
    },
  };
};

export type ArchiveService = ReturnType<typeof createArchiveService>;
