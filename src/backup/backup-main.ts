// The process that makes one backup and streams it. When its IPC channel closes, it removes its
// files and exits.

import { gzipChunks } from '#db/backup/compression.ts';
import { createBackup } from '#db/backup/create-backup.ts';
import { createDump } from '#db/backup/create-dump.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import { serveJob } from '#ipc/job.ts';

/** The data directory to back up, and the options. */
export interface BackupRequest {
  readonly directory: string;
  /** A database file or SQL text. */
  readonly format: 'file' | 'sql';
  /** For `file`: omit free pages. */
  readonly vacuum: boolean;
  /** For `sql`: the tables to dump; empty for all. */
  readonly tables: readonly string[];
  /** Compress the output with gzip. */
  readonly compress: boolean;
  /** The directory for the process's temporary files. */
  readonly temporary: string;
}

const chunkBytes = 1024 * 1024;

/** The content of a database file or SQL dump. */
interface Chunks {
  readonly bytes: number | undefined;
  next(): Buffer | undefined;
  close(): void;
}

const sourceOf = ({ directory, temporary }: BackupRequest) => ({
  dataDirectory: directory,
  directory: temporary,
  ...systemEffects,
});

const openFileChunks = async (request: BackupRequest): Promise<Chunks> => {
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

const compress = (source: Chunks) => {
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

const openUncompressed = async (request: BackupRequest): Promise<Chunks> => {
  if (request.format === 'file') return openFileChunks(request);
  const dump = await createDump(sourceOf(request), request.tables);
  return { bytes: undefined, next: () => dump.next(), close: () => dump.close() };
};

/** Awaited before exit, so that a copy in progress can be removed. */
let output: Promise<Chunks | ReturnType<typeof compress>> | undefined;

const service = {
  /** Returns the total size, if it is known in advance. */
  begin: async (request: BackupRequest): Promise<number | undefined> => {
    output = openUncompressed(request).then((source) =>
      request.compress ? compress(source) : source,
    );
    return (await output).bytes;
  },

  /** Undefined at the end. Chunks are requested one at a time, for backpressure. */
  nextChunk: async (): Promise<Buffer | undefined> => (await output)?.next(),
};

export type BackupService = typeof service;

lowerPriority();
serveJob(service, async () => (await output?.catch(() => undefined))?.close());
