// The process that makes one backup and streams it. When its IPC channel closes, it removes its
// files and exits.

import { systemEffects } from '#base/io/effects.ts';
import { readChunks } from '#base/io/large-file.ts';
import { lowerPriority } from '#base/io/proc.ts';
import { serveJob } from '#base/ipc/job.ts';
import { gzipChunks } from '#db/backup/compression.ts';
import { createBackup } from '#db/backup/create-backup.ts';
import { createDump, type SqlDump } from '#db/backup/create-dump.ts';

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

/** The content of a database file or SQL dump. */
interface Content extends SqlDump {
  readonly bytes?: number;
}

const openContent = async (request: BackupRequest): Promise<Content> => {
  const { directory: dataDirectory, temporary: directory } = request;
  const source = { dataDirectory, directory, ...systemEffects };
  if (request.format === 'sql') return createDump(source, request.tables);
  const backup = await createBackup(source, request.vacuum);
  return { ...backup, chunks: readChunks(backup, backup.bytes) };
};

/** Awaited before exit, so that a copy in progress can be removed. */
let content: Promise<Content> | undefined;
let output: Iterator<Buffer, undefined> | AsyncIterator<Buffer, undefined> | undefined;

const service = {
  /** Returns the total size, if it is known in advance. */
  begin: async (request: BackupRequest): Promise<number | undefined> => {
    content = openContent(request);
    const { chunks, bytes } = await content;
    output = request.compress ? gzipChunks(chunks) : chunks;
    return request.compress ? undefined : bytes;
  },
  /** Undefined at the end. Chunks are requested one at a time, for backpressure. */
  nextChunk: async (): Promise<Buffer | undefined> => (await output?.next())?.value,
};

export type BackupService = typeof service;

lowerPriority();
serveJob(service, async () => (await content?.catch(() => undefined))?.close());
