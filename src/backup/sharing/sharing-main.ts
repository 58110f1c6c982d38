// The process with which a voter tries its store. It exits when its IPC channel closes.
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { withStore } from '#backup/store/open-store.ts';
import { serveJob } from '#base/ipc/job.ts';
import type { ArchivePosition } from '#protocol/member.ts';
import { requireArchived, requireWritable } from './try-store.ts';

const service = {
  requireArchived: (request: { settings: StoreSettings; archived: ArchivePosition }) =>
    withStore(request.settings, (store) => requireArchived(store, request.archived)),

  requireWritable: (settings: StoreSettings) => withStore(settings, requireWritable),
};

export type SharingService = typeof service;

serveJob(service);
