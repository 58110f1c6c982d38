// Files outside the data directory that belong together, such as a certificate and its key.
//
// Such a file may be on a mount that never answers, and a system call cannot be cancelled. So:
// - The main thread reads only copies, which are replaced all at once.
// - A group does one operation at a time. A hung group therefore holds one thread, however often it
//   is asked, and delays no other group.
// - An operation that takes too long stalls the group. The last copies stay in use, and callers
//   that need the files themselves are refused until the operation returns.
import { EventEmitter } from 'node:events';
import { dirname } from 'node:path';
import { CodedError } from '#base/errors.ts';
import {
  type FileReader,
  type FileStatus,
  type ReadableFile,
  systemFiles,
} from '#base/io/file-system.ts';
import { singleFlight } from '#base/io/single-flight.ts';
import { startThread } from '#base/io/start-thread.ts';
import { pauseTolerantTimeout } from '#base/io/timers.ts';
import { canWriteTo } from '#base/io/write-access.ts';
import { type AtomicWrite, replaceFiles } from '#base/io/write-file-atomically.ts';
import { ThreadClient } from '#base/ipc/thread.ts';
import { FileCopies } from './file-copies.ts';
import type { WriteService } from './write-thread.ts';

const readMsMax = 5000;
/** A renewal starts a thread, and syncs six times. */
const writeMsMax = 20_000;
/** Metadata can miss a change: NFS caches it, and some file systems have coarse times. */
const pollsPerRead = 10;

/** What the users of a group need. */
export interface ConfiguredFiles extends FileReader {
  /** Makes later reads see the files as they are now. @throws CodedError `timeout` */
  refresh(): Promise<void>;
  /** Whether the directory of the file can be written. */
  canReplace(path: string): boolean;
  /** As `replaceFiles`. After CodedError `timeout`, the files may still be replaced. */
  replace(writes: readonly AtomicWrite[]): Promise<void>;
}

/** The files themselves, for a node that has not started, and so may wait. */
export const blockingFiles: ConfiguredFiles = {
  ...systemFiles,
  refresh: async () => undefined,
  canReplace: (path) => canWriteTo(dirname(path)),
  replace: async (writes) => replaceFiles(writes, systemFiles),
};

/** Reads the groups again. One that does not respond keeps its copies, and has an alarm. */
export const tryRefresh = async (...groups: readonly ConfiguredFiles[]): Promise<void> => {
  await Promise.allSettled(groups.map((group) => group.refresh()));
};

/** Names the files of a group. A generator may read the files that it has yielded, to find more. */
export type ListPaths = (files: FileReader) => Iterable<string | undefined>;

/** Emits `stall` whenever `stalledPath` changes. */
export class FileGroup extends EventEmitter<{ stall: [] }> implements ConfiguredFiles {
  readonly #listPaths: ListPaths;
  readonly #thread = new ThreadClient<WriteService>(() =>
    startThread(new URL('./write-thread.ts', import.meta.url), { name: 'files' }),
  );
  /** Each rejects a caller that is waiting with a deadline. */
  readonly #waiters = new Set<(error: CodedError) => void>();
  #copies = new FileCopies();
  #state: 'idle' | 'busy' | 'stalled' = 'idle';
  #lastOperation: Promise<unknown> = Promise.resolve();
  #polls = 0;
  /** The file of the latest system call. */
  #path = '';

  constructor(listPaths: ListPaths) {
    super();
    this.#listPaths = listPaths;
  }

  /** Copies the files, however long that takes. Call it before the first read. */
  readonly load = singleFlight(() => this.#enqueue(readMsMax, () => this.#copy()));

  get isIdle(): boolean {
    return this.#state === 'idle';
  }

  /** The file that does not respond, if any. */
  get stalledPath(): string | undefined {
    return this.#state === 'stalled' ? this.#path : undefined;
  }

  open(path: string): ReadableFile {
    return this.#copies.open(path);
  }

  status(path: string): FileStatus | undefined {
    return this.#copies.status(path);
  }

  canReplace(path: string): boolean {
    return this.#copies.canReplace(path);
  }

  refresh(): Promise<void> {
    return this.#unlessStalled(this.load);
  }

  /**
   * A cheap `refresh` for timers, which does nothing during another operation. Resolves to whether
   * the files were copied again.
   */
  async poll(): Promise<boolean> {
    if (!this.isIdle) return false;
    return this.#enqueue(readMsMax, async () => {
      this.#polls += 1;
      const isDue = this.#polls % pollsPerRead === 0 || (await this.#hasChanged());
      if (isDue) await this.#copy();
      return isDue;
    });
  }

  replace(writes: readonly AtomicWrite[]): Promise<void> {
    return this.#unlessStalled(() =>
      this.#enqueue(writeMsMax, () => {
        this.#path = writes.map(({ path }) => path).join(' or ');
        return this.#thread.call((thread) => thread.replace(writes));
      }),
    );
  }

  /** As `writeFileAtomically`, however long that takes. @throws CodedError `storage_failed` */
  write(write: AtomicWrite): Promise<void> {
    return this.#enqueue(writeMsMax, () => {
      this.#path = write.path;
      return this.#thread.call((thread) => thread.write(write));
    });
  }

  async #hasChanged(): Promise<boolean> {
    for (const path of this.#copies.paths) {
      this.#path = path;
      if (await this.#copies.isOutdated(path)) return true;
    }
    return false;
  }

  async #copy(): Promise<void> {
    const copies = new FileCopies();
    for (const path of this.#listPaths(copies)) {
      if (path === undefined) continue;
      this.#path = path;
      await copies.add(path);
    }
    this.#copies = copies;
  }

  #enqueue<Result>(msMax: number, operation: () => Promise<Result>): Promise<Result> {
    const result = this.#lastOperation.then(() => {
      this.#state = 'busy';
      const cancelTimeout = pauseTolerantTimeout(msMax, () => this.#becomeStalled());
      return operation().finally(() => {
        cancelTimeout();
        this.#becomeIdle();
      });
    });
    this.#lastOperation = result.catch(() => undefined);
    return result;
  }

  #becomeStalled(): void {
    this.#state = 'stalled';
    for (const reject of this.#waiters) reject(this.#stallError());
    this.emit('stall');
  }

  #becomeIdle(): void {
    const wasStalled = this.#state === 'stalled';
    this.#state = 'idle';
    if (wasStalled) this.emit('stall');
  }

  #unlessStalled(start: () => Promise<void>): Promise<void> {
    if (this.#state === 'stalled') return Promise.reject(this.#stallError());
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiters.add(reject);
    start().then(resolve, reject);
    return promise.finally(() => this.#waiters.delete(reject));
  }

  #stallError(): CodedError {
    return new CodedError('timeout', `${this.#path} does not respond`, {
      hint: 'Check the disk or mount that holds the file.',
    });
  }
}
