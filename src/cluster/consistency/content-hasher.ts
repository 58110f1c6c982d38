// This node's part of a content check. A dedicated reader is started in advance. At the check's
// entry, apply pauses until the reader has opened a read transaction, then continues while it
// hashes. Afterwards the reader compares each table with its indexes.

import { type Condition, conditionOf, messageOf } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { ContentHash } from '#db/reader/reply-schemas.ts';
import { databaseSizes } from '#db/storage/database-files.ts';
import type { ReaderEvents, ReaderStart } from '#db/workers/reader/reader-main.ts';
import { type ReaderProcess, startReaderProcess } from '#db/workers/reader/reader-process.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import {
  entryWaitMsMax,
  hashingWalBytesMax,
  hashMsMax,
  indexCheck,
  pauseMsMax,
  tablesReportedMax,
  tickMs,
} from './limits.ts';

/** One node's result of a content check. Without `content`, `reason` explains the failure. */
export interface HashResult {
  readonly content?: ContentHash;
  readonly reason: string;
  /** It has no `content` because its database file is corrupt. */
  readonly isDamaged?: boolean;
  /** The tables that do not match their indexes. Absent if that was not checked. */
  readonly damagedTables?: readonly string[];
}

/** One check that this node takes part in. */
interface Check {
  readonly id: string;
  readonly reader: ReaderProcess;
  readonly hash: Promise<HashResult>;
  readonly finish: (hash: HashResult) => void;
  readonly timer: NodeJS.Timeout;
  isHashing: boolean;
  /** The result, unless the check of the indexes adds to it. */
  hashed?: HashResult;
}

const failure = (reason: string, condition?: Condition): HashResult => ({
  reason,
  isDamaged: condition === 'damage',
});

/** Resolves to nothing if the check fails or takes too long, because the hash is still of use. */
const checkIndexes = async (
  reader: ReaderProcess,
  hashMs: number,
): Promise<Pick<HashResult, 'damagedTables'>> => {
  const allowedMs = indexCheck.baseMs + indexCheck.perHashMs * hashMs;
  // The leader waits for `hashMsMax`, from before this node began.
  const leftMs = Math.max(0, hashMsMax - entryWaitMsMax - hashMs);
  const checking = reader.calls.checkIndexes().catch(() => undefined);
  const tables = await withTimeout(checking, Math.min(allowedMs, leftMs), undefined);
  return tables === undefined ? {} : { damagedTables: tables.slice(0, tablesReportedMax) };
};

/** Hashes the local database for one check at a time. */
export class ContentHasher {
  readonly #readerOptions: ReaderStart;
  readonly #files: FileSystem;
  readonly #feed: Pick<ApplyFeed, 'pauseAtBarrier'>;
  #check: Check | undefined;

  /** Reads the database in this data directory. */
  constructor(directory: string, files: FileSystem, feed: Pick<ApplyFeed, 'pauseAtBarrier'>) {
    this.#feed = feed;
    this.#files = files;
    this.#readerOptions = { directory, doubleQuotedStrings: false };
  }

  /** Starts the reader, cancelling any earlier check. Resolves to whether it is ready. */
  prepare(id: string): Promise<boolean> {
    this.close();
    const ready = Promise.withResolvers<boolean>();
    const hash = Promise.withResolvers<HashResult>();
    const finish = (result: HashResult): void => {
      clearTimeout(timer);
      reader.kill();
      ready.resolve(false);
      hash.resolve(result.content === undefined ? (check.hashed ?? result) : result);
    };
    const reader = startReaderProcess(this.#readerOptions, {
      onReady: () => ready.resolve(true),
      onFailed: (reason, condition) => finish(failure(reason, condition)),
      onExit: () => finish(failure('the reader exited')),
    });
    const timer = setTimeout(
      () => finish(failure('the entry of the check was not applied in time')),
      entryWaitMsMax,
    );
    const check: Check = {
      id,
      reader,
      finish,
      timer,
      isHashing: false,
      hash: hash.promise,
    };
    this.#check = check;
    this.#feed.pauseAtBarrier(Buffer.from(id, 'hex'), (index, resume) =>
      this.#begin(index, resume),
    );
    return ready.promise;
  }

  /** Starts hashing while apply is paused at `index`. Calls `resume` when apply may continue. */
  #begin(index: number, resume: () => void): void {
    const check = this.#check;
    if (check === undefined || check.isHashing) {
      resume();
      return;
    }
    check.isHashing = true;
    clearTimeout(check.timer);
    const pauseTimer = setTimeout(() => {
      check.finish(failure('the read transaction did not open in time'));
      resume();
    }, pauseMsMax);
    const deadline = setTimeout(() => check.finish(failure('hashing took too long')), hashMsMax);
    const walTimer = setInterval(() => {
      if (this.#isWalTooLarge())
        check.finish(failure('the write-ahead log grew too large during the check'));
    }, tickMs);
    void check.hash.then(() => clearInterval(walTimer));
    const resumeApply = (): void => {
      clearTimeout(pauseTimer);
      resume();
    };
    check.reader.channel.serve<Partial<ReaderEvents>>({ snapshotOpen: resumeApply });
    const startedMs = performance.now();
    const hashing = check.reader.calls.hashContent().then(
      (content): HashResult =>
        content.appliedIndex === index
          ? { content, reason: '' }
          : failure('the reader saw a different log index'),
      (error: unknown) => failure(messageOf(error), conditionOf(error)),
    );
    void hashing.then(async (result) => {
      resumeApply();
      clearTimeout(deadline);
      check.hashed = result;
      const hashMs = performance.now() - startedMs;
      check.finish({
        ...result,
        ...(result.content && (await checkIndexes(check.reader, hashMs))),
      });
    });
  }

  /** Resolves when the check has ended. */
  collect(id: string): Promise<HashResult> {
    if (this.#check?.id !== id)
      return Promise.resolve(failure('the check was not prepared on this node'));
    return this.#check.hash;
  }

  /** Whether the WAL has grown too large because the read transaction prevents its reset. */
  #isWalTooLarge(): boolean {
    try {
      const { databaseBytes, logBytes } = databaseSizes(this.#readerOptions.directory, this.#files);
      return logBytes > Math.max(hashingWalBytesMax, databaseBytes);
    } catch {
      // The database is being replaced, which ends the check.
      return false;
    }
  }

  /** Cancels the current check. */
  close(): void {
    this.#check?.finish(failure('the check was cancelled'));
    this.#check = undefined;
  }
}
