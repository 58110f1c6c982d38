// This node's part of a content check. A dedicated reader is started in advance. At the check's
// entry, apply pauses until the reader has opened a read transaction, then continues while it
// hashes.
import { databaseSizes } from '#db/storage/database-files.ts';
import type { FileSystem } from '#io/file-system.ts';
import { type ReaderProcess, startReaderProcess } from '#workers/reader/reader-process.ts';
import { hashContent, type ReaderStart, snapshotOpen } from '#workers/reader/reader-rpc.ts';
import type { HashedPart } from './calls.ts';
import { hashedLogBytesMax, hashMsMax, pauseMsMax, preparedMsMax, tickMs } from './limits.ts';

/** One check that this node takes part in. */
interface Check {
  readonly id: string;
  readonly reader: ReaderProcess;
  readonly ready: Promise<boolean>;
  readonly part: Promise<HashedPart>;
  readonly finish: (part: HashedPart) => void;
  readonly timer: NodeJS.Timeout;
  begun: boolean;
}

const failed = (reason: string): HashedPart => ({ content: undefined, reason });

/** Hashes the local database for one check at a time. */
export class ContentHasher {
  readonly #start: ReaderStart;
  readonly #files: FileSystem;
  #check: Check | undefined;

  /** Reads the database in this data directory. */
  constructor(directory: string, files: FileSystem) {
    this.#files = files;
    this.#start = { directory, doubleQuotedStrings: false };
  }

  /** Starts the reader, cancelling any earlier check. Resolves to whether it is ready. */
  prepare(id: string): Promise<boolean> {
    this.close();
    const ready = Promise.withResolvers<boolean>();
    const part = Promise.withResolvers<HashedPart>();
    const finish = (result: HashedPart): void => {
      clearTimeout(timer);
      reader.kill();
      ready.resolve(false);
      part.resolve(result);
    };
    const reader = startReaderProcess(this.#start, {
      onReady: () => ready.resolve(true),
      onFailed: (reason) => finish(failed(reason)),
      onEnded: () => finish(failed('the reader ended')),
    });
    const timer = setTimeout(
      () => finish(failed('the entry of the check was not applied in time')),
      preparedMsMax,
    );
    this.#check = {
      id,
      reader,
      finish,
      timer,
      begun: false,
      ready: ready.promise,
      part: part.promise,
    };
    return ready.promise;
  }

  /** Whether a barrier entry's data identifies the prepared check. */
  isAwaited(data: Uint8Array): boolean {
    const check = this.#check;
    if (check === undefined || check.begun || data.length === 0) return false;
    return Buffer.from(data).toString('hex') === check.id;
  }

  /** Starts hashing while apply is paused at `index`. Calls `resume` when apply may continue. */
  begin(index: number, resume: () => void): void {
    const check = this.#check;
    if (check === undefined || check.begun) {
      resume();
      return;
    }
    check.begun = true;
    clearTimeout(check.timer);
    const pause = setTimeout(() => {
      check.finish(failed('the read transaction did not open in time'));
      resume();
    }, pauseMsMax);
    const deadline = setTimeout(() => check.finish(failed('hashing took too long')), hashMsMax);
    const watch = setInterval(() => {
      if (this.#isWalTooLarge())
        check.finish(failed('the write-ahead log grew too large during the check'));
    }, tickMs);
    void check.part.then(() => clearInterval(watch));
    const resumeApply = (): void => {
      clearTimeout(pause);
      resume();
    };
    check.reader.channel.on(snapshotOpen, resumeApply);
    check.reader.channel.call(hashContent, undefined, (response) => {
      resumeApply();
      clearTimeout(deadline);
      if (response.kind === 'gone') check.finish(failed('the reader ended'));
      else if (response.reply.kind === 'failed') check.finish(failed(response.reply.reason));
      else if (response.reply.content.appliedIndex !== index) {
        check.finish(failed('the reader saw a different log index'));
      } else check.finish({ content: response.reply.content, reason: '' });
    });
  }

  /** Resolves when the check has ended. */
  collect(id: string): Promise<HashedPart> {
    if (this.#check?.id !== id) return Promise.resolve(failed('it was not prepared here'));
    return this.#check.part;
  }

  /** Whether the WAL has grown too large because the read transaction prevents its reset. */
  #isWalTooLarge(): boolean {
    try {
      const { databaseBytes, logBytes } = databaseSizes(this.#start.directory, this.#files);
      return logBytes > Math.max(hashedLogBytesMax, databaseBytes);
    } catch {
      // The database is being replaced, which ends the check.
      return false;
    }
  }

  /** Cancels the current check. */
  close(): void {
    this.#check?.finish(failed('the check was cancelled'));
    this.#check = undefined;
  }
}
