// This node's part of a content check. A dedicated reader is started in advance. At the check's
// entry, apply pauses until the reader has opened a read transaction, then continues while it
// hashes.

import type { ContentHash } from '#db/reader/reply-schemas.ts';
import { databaseSizes } from '#db/storage/database-files.ts';
import { messageOf } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { ReaderEvents, ReaderStart } from '#workers/reader/reader-main.ts';
import { type ReaderProcess, startReaderProcess } from '#workers/reader/reader-process.ts';
import { entryWaitMsMax, hashingWalBytesMax, hashMsMax, pauseMsMax, tickMs } from './limits.ts';

/** One node's result of a content check. Without `content`, `reason` explains the failure. */
export interface HashResult {
  readonly content?: ContentHash;
  readonly reason: string;
  /** False if it has no vote; see verifier.ts. */
  readonly verified?: boolean;
}

/** One check that this node takes part in. */
interface Check {
  readonly id: string;
  readonly reader: ReaderProcess;
  readonly hash: Promise<HashResult>;
  readonly finish: (hash: HashResult) => void;
  readonly timer: NodeJS.Timeout;
  isHashing: boolean;
}

const failure = (reason: string): HashResult => ({ reason });

/** Hashes the local database for one check at a time. */
export class ContentHasher {
  /** The result of the last check that had one. */
  lastContent: Pick<ContentHash, 'appliedIndex' | 'digest'> | undefined;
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
      hash.resolve(result);
    };
    const reader = startReaderProcess(this.#readerOptions, {
      onReady: () => ready.resolve(true),
      onFailed: (reason) => finish(failure(reason)),
      onExit: () => finish(failure('the reader exited')),
    });
    const timer = setTimeout(
      () => finish(failure('the entry of the check was not applied in time')),
      entryWaitMsMax,
    );
    this.#check = {
      id,
      reader,
      finish,
      timer,
      isHashing: false,
      hash: hash.promise,
    };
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
    const hashing = check.reader.calls.hashContent().then(
      (content): HashResult =>
        content.appliedIndex === index
          ? { content, reason: '' }
          : failure('the reader saw a different log index'),
      (error: unknown) => failure(messageOf(error)),
    );
    void hashing.then((result) => {
      resumeApply();
      this.lastContent = result.content ?? this.lastContent;
      clearTimeout(deadline);
      check.finish(result);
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
