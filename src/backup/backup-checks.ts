// What the backup process may send to its parent, which also compares the size with the chunks.
import type { ChildChecks } from '#base/ipc/child-channel.ts';
import { bytes, orUndefined, shapeOf } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import type { BackupService } from './backup-main.ts';

export const backupChecks: ChildChecks<BackupService> = {
  replies: { begin: orUndefined(shapeOf(count())), nextChunk: orUndefined(shapeOf(bytes)) },
  calls: {},
};
