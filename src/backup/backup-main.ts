// The main program of the process that makes one backup and hands out its bytes. It ends when the
// node lets go of it, or is gone, and leaves nothing on the disk.

import { gzipChunks } from '#db/backup/compression.ts';
import { makeBackup } from '#db/backup/make-backup.ts';
import { makeDump } from '#db/backup/make-dump.ts';
import { systemEffects } from '#io/effects.ts';
import { standBack } from '#io/stand-back.ts';
import { failureOf, serveJob } from '#ipc/job.ts';
import { type BackupOrder, beginBackup, nextChunk } from './backup-rpc.ts';

/** Bytes of a file in one chunk. */
const chunkBytes = 1024 * 1024;

/** What both kinds of backup have in common. */
interface Chunks {
  readonly bytes: number | undefined;
  next(): Buffer | undefined;
  close(): void;
}

/** Chunks as they are handed out. */
interface Taken {
  readonly bytes: number | undefined;
  next(): Promise<Buffer | undefined>;
  close(): void;
}

let chunks: Taken | undefined;
/** A copy under way is finished before this process ends, so that it can be removed. */
let opening: Promise<void> | undefined;

const channel = serveJob(async () => {
  await opening;
  chunks?.close();
});

standBack();

const sourceOf = ({ directory, prefix }: BackupOrder) => ({
  dataDirectory: directory,
  prefix,
  ...systemEffects,
});

const fileChunks = async (request: BackupOrder): Promise<Chunks> => {
  const backup = await makeBackup(sourceOf(request), request.vacuum);
  let position = 0;
  return {
    bytes: backup.bytes,
    next: () => {
      const chunk = Buffer.allocUnsafe(Math.min(chunkBytes, backup.bytes - position));
      const length = backup.read(chunk, position);
      position += length;
      return length === 0 ? undefined : chunk.subarray(0, length);
    },
    close: () => backup.close(),
  };
};

const asTheyAre = (made: Chunks): Taken => ({
  bytes: made.bytes,
  next: () => Promise.resolve(made.next()),
  close: () => made.close(),
});

const compressed = (made: Chunks): Taken => {
  const gzip = gzipChunks(() => made.next());
  return {
    bytes: undefined,
    next: () => gzip.next(),
    close: () => {
      gzip.close();
      made.close();
    },
  };
};

const open = async (request: BackupOrder): Promise<Taken> => {
  const made = await uncompressed(request);
  return request.compress ? compressed(made) : asTheyAre(made);
};

const uncompressed = async (request: BackupOrder): Promise<Chunks> => {
  if (request.format === 'file') return fileChunks(request);
  const dump = await makeDump(sourceOf(request), request.tables);
  return { bytes: undefined, next: () => dump.next(), close: () => dump.close() };
};

channel.serve(beginBackup, (request, reply) => {
  opening = open(request).then(
    (opened) => {
      chunks = opened;
      reply({ kind: 'begun', bytes: opened.bytes });
    },
    (error: unknown) => {
      reply(failureOf(error));
    },
  );
});

channel.serve(nextChunk, (_request, reply) => {
  const taken = async (): Promise<Buffer | undefined> => chunks?.next();
  taken().then(
    (bytes) => reply(bytes === undefined ? { kind: 'end' } : { kind: 'bytes', bytes }),
    (error: unknown) => reply(failureOf(error)),
  );
});
