// The confined process that opens databases for backups, restores and drills. Its parent removes
// its files.

import { systemEffects } from '#base/io/effects.ts';
import { lowerPriority } from '#base/io/proc.ts';
import { serveJob } from '#base/ipc/job.ts';
import { createSqliteService, type SqliteService } from './sqlite-service.ts';

const service = createSqliteService(systemEffects);

/** For other calls, the process inherits the priority that it should have. */
const copy: SqliteService['copy'] = (request) => {
  lowerPriority();
  return service.copy(request);
};

serveJob({ ...service, copy });
