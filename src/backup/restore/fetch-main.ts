// The main program of the process that fetches a backup and hands out its bytes: what came from
// somewhere else is opened here first. It ends when the node lets go of it, or is gone, and leaves
// nothing on the disk.

import { basename } from 'node:path';
import { fetchBackup, fetchChunks } from '#backup/fetch-backup.ts';
import {
  type BackupOrigin,
  type Fetched,
  fetchOne,
  readFetched,
} from '#backup/scheduled/scheduled-rpc.ts';
import { openStore } from '#backup/store/open-store.ts';
import { requireWholeFile } from '#backup/whole-file.ts';
import { backupPath, removeBackupFile } from '#db/backup/backup-copy.ts';
import { Upload } from '#db/load/upload.ts';
import { systemEffects } from '#io/effects.ts';
import { openStream } from '#io/file-streams.ts';
import { standBack } from '#io/stand-back.ts';
import { failureOf, serveJob } from '#ipc/job.ts';

const { files } = systemEffects;
const givenUp = new AbortController();
let upload: Upload | undefined;
let work: Promise<void> = Promise.resolve();

const channel = serveJob(async () => {
  givenUp.abort();
  await work;
  upload?.close();
});

standBack();

const contentFrom = async (
  origin: BackupOrigin,
  path: string,
): Promise<Omit<Fetched, 'kind' | 'bytes' | 'digest'>> => {
  if (origin.kind === 'file') {
    await requireWholeFile(origin.path);
    const { stream } = await openStream(origin.path);
    const { rows, digest } = await fetchChunks(stream, undefined, path, files);
    return { name: basename(origin.path), rows, content: digest };
  }
  const store = await openStore(origin.store, files, givenUp.signal);
  try {
    const { name, rows, digest } = await fetchBackup(store, origin.name, path, files);
    return { name, rows, content: digest };
  } finally {
    store.close();
  }
};

/** The database as it may be replicated, made of what was fetched. */
const fetched = async (directory: string, origin: BackupOrigin): Promise<Fetched> => {
  const path = backupPath({ dataDirectory: directory, ...systemEffects });
  const content = await contentFrom(origin, path);
  try {
    upload = new Upload({ dataDirectory: directory, ...systemEffects });
    const { stream } = await openStream(path);
    for await (const chunk of stream) upload.write(chunk as Buffer);
    const { bytes, digest } = await upload.build(Date.now());
    return { kind: 'fetched', ...content, bytes, digest };
  } finally {
    // A file of somebody else may be in WAL mode and leave others beside it.
    removeBackupFile(path, files);
  }
};

channel.serve(fetchOne, ({ directory, origin }, reply) => {
  work = fetched(directory, origin).then(reply, (error: unknown) => reply(failureOf(error)));
});

channel.serve(readFetched, ({ position, bytes }, reply) => {
  const chunk = Buffer.allocUnsafe(bytes);
  reply(chunk.subarray(0, upload?.read(chunk, position) ?? 0));
});
