// The process that makes one backup and streams it. When its IPC channel closes, it removes its
// files and exits.

import { gzipChunks } from '#db/backup/compression.ts';
import { createBackup } from '#db/backup/create-backup.ts';
import { createDump } from '#db/backup/create-dump.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import { serveJob, toJobFailure } from '#ipc/job.ts';
import { type BackupJob, beginBackup, nextChunk } from './backup-rpc.ts';

const chunkBytes = 1024 * 1024;

/** The content of a database file or SQL dump. */
interface Chunks {
  readonly bytes: number | undefined;
  next(): Buffer | undefined;
  close(): void;
}

/** The content after optional compression. */
interface Output {
  readonly bytes: number | undefined;
  next(): Promise<Buffer | undefined>;
  close(): void;
}

let output: Output | undefined;
/** Awaited before exit, so that a copy in progress can be removed. */
let opening: Promise<void> | undefined;

const channel = serveJob(async () => {
  await opening;
  output?.close();
});

lowerPriority();

const sourceOf = ({ directory, prefix }: BackupJob) => ({
  dataDirectory: directory,
  prefix,
  ...systemEffects,
});

const openFileChunks = async (request: BackupJob): Promise<Chunks> => {
  const backup = await createBackup(sourceOf(request), request.vacuum);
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

const passThrough = (source: Chunks): Output => ({
  bytes: source.bytes,
  next: () => Promise.resolve(source.next()),
  close: () => source.close(),
});

const compress = (source: Chunks): Output => {
  const gzip = gzipChunks(() => source.next());
  return {
    bytes: undefined,
    next: () => gzip.next(),
    close: () => {
      gzip.close();
      source.close();
    },
  };
};

const open = async (request: BackupJob): Promise<Output> => {
  const source = await openUncompressed(request);
  return request.compress ? compress(source) : passThrough(source);
};

const openUncompressed = async (request: BackupJob): Promise<Chunks> => {
  if (request.format === 'file') return openFileChunks(request);
  const dump = await createDump(sourceOf(request), request.tables);
  return { bytes: undefined, next: () => dump.next(), close: () => dump.close() };
};

channel.serve(beginBackup, (request, reply) => {
  opening = open(request).then(
    (opened) => {
      output = opened;
      reply({ kind: 'started', bytes: opened.bytes });
    },
    (error: unknown) => {
      reply(toJobFailure(error));
    },
  );
});

channel.serve(nextChunk, (_request, reply) => {
  const next = async (): Promise<Buffer | undefined> => output?.next();
  next().then(
    (bytes) => reply(bytes === undefined ? { kind: 'end' } : { kind: 'bytes', bytes }),
    (error: unknown) => reply(toJobFailure(error)),
  );
});
