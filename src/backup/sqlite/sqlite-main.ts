// The confined process that opens databases for backups, restores and drills. Its parent removes
// its files.

import { systemEffects } from '#io/effects.ts';
import { serveJob } from '#ipc/job.ts';
import { createSqliteService } from './sqlite-service.ts';

serveJob(createSqliteService(systemEffects));
