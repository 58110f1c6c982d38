// Captures row changes by reading committed transactions from the WAL. Nothing runs on the writer's
// connection, so enabling capture cannot affect what a replica computes.
//
// The WAL is checkpointed only after `sync`, so events that a crash loses can be read again.

import { invariant } from '#base/invariant.ts';
import type { OpenFile } from '#base/io/file-system.ts';
import { WalTail, type WrittenPages } from '#db/storage/wal-tail.ts';
import { eventBytes, type GapReason, gapEvent } from './change-event.ts';
import type { ChangeStore, EntryEvents, StoredPosition } from './change-store.ts';
import { CommitReader } from './commit-changes.ts';
import { entryEventBytesMax } from './limits.ts';
import { PageVersions } from './page-versions.ts';

export interface CaptureOptions {
  readonly database: OpenFile;
  readonly wal: OpenFile;
  readonly store: ChangeStore;
  readonly generation: string;
  /** The index of the VACUUM entry that created this generation, if one did. */
  readonly vacuumedAt: number | undefined;
  /** Reports a failure that leaves a gap in the stream. */
  readonly onProblem: (error: unknown) => void;
}

/** Captures from one generation of the database. */
export class Capture {
  readonly #options: CaptureOptions;
  #tail: WalTail;
  #versions: PageVersions;
  #reader: CommitReader;
  /** Every change up to this entry is stored or about to be. */
  #index: number;
  #entries: EntryEvents[] = [];
  #pendingBytes = 0;
  /** The first entry whose events could not be stored; 0 if there is none. */
  #lostFrom = 0;
  #gaps = 0;

  /** Resumes from the stored position. */
  constructor(options: CaptureOptions) {
    this.#options = options;
    this.#tail = new WalTail(options.wal);
    this.#versions = new PageVersions(options.database, options.wal);
    const stored = options.store.position;
    this.#index = stored.index;
    if (this.#skipTo(stored)) {
      this.#reader = new CommitReader(this.#versions);
      this.follow();
      return;
    }
    this.#reader = this.#skipToEnd();
    const { index, timeMs } = this.#reader.position;
    const vacuumed = index === options.vacuumedAt && index === stored.index + 1;
    if (vacuumed && options.generation !== stored.generation) this.#index = index;
    if (index > this.#index) this.#recordGap(index, timeMs, 'missed');
    this.#flush();
  }

  /** Advances to the stored position. Returns false if that is not in this WAL. */
  #skipTo({ generation, salts, frames }: StoredPosition): boolean {
    if (generation !== this.#options.generation || salts !== this.#tail.position.salts) {
      return false;
    }
    while (this.#tail.position.frames < frames) {
      const writtenPages = this.#tail.next();
      if (writtenPages === undefined) return false;
      this.#skip(writtenPages);
    }
    return this.#tail.position.frames === frames;
  }

  #skipToEnd(): CommitReader {
    for (let next = this.#tail.next(); next !== undefined; next = this.#tail.next()) {
      this.#skip(next);
    }
    return new CommitReader(this.#versions);
  }

  #skip(writtenPages: WrittenPages): void {
    this.#versions.begin(writtenPages);
    this.#versions.advance();
  }

  /** The last captured entry and the number of gaps. */
  get metrics(): { readonly storedIndex: number; readonly gaps: number } {
    return { storedIndex: this.#index, gaps: this.#gaps };
  }

  /** Captures new commits. Never throws: a failure becomes a gap. */
  follow(): void {
    try {
      if (this.#tail.detectRestart()) this.#versions.resetWal();
      for (let next = this.#tail.next(); next !== undefined; next = this.#tail.next()) {
        this.#captureCommit(next);
      }
    } catch (thrown) {
      this.#options.onProblem(thrown);
      this.#resumeAtEnd();
    }
    this.#flush();
  }

  #captureCommit(writtenPages: WrittenPages): void {
    const { position, events } = this.#reader.read(writtenPages);
    const { index, timeMs } = position;
    // Entries may be applied again after a power failure.
    if (index <= this.#index) return;
    const bytes = events?.reduce((sum, event) => sum + eventBytes(event), 0) ?? 0;
    if (events === undefined || bytes > entryEventBytesMax) {
      this.#recordGap(index, timeMs, 'too_large');
      return;
    }
    if (events.length > 0) this.#entries.push({ index, timeMs, events });
    this.#pendingBytes += bytes;
    this.#index = index;
    // Bounds memory: a batch may have a thousand entries of the maximum size.
    if (this.#pendingBytes > entryEventBytesMax) this.#flush();
  }

  /** Records a gap from the last captured entry up to `index`. */
  #recordGap(index: number, timeMs: number, reason: GapReason): void {
    this.#gaps += 1;
    this.#entries.push({ index, timeMs, events: [gapEvent(this.#index + 1, reason)] });
    this.#index = index;
  }

  /** After a failure, resumes at the end of the WAL. */
  #resumeAtEnd(): void {
    try {
      const { database, wal } = this.#options;
      this.#tail = new WalTail(wal);
      this.#versions = new PageVersions(database, wal);
      this.#reader = this.#skipToEnd();
      const { index, timeMs } = this.#reader.position;
      if (index > this.#index) this.#recordGap(index, timeMs, 'failed');
    } catch (thrown) {
      this.#options.onProblem(thrown);
    }
  }

  #flush(): void {
    const { store, generation } = this.#options;
    const position = {
      ...this.#tail.position,
      generation,
      index: this.#index,
    };
    try {
      store.append(this.#entriesWithGap(), position);
      this.#lostFrom = 0;
    } catch (thrown) {
      this.#options.onProblem(thrown);
      if (this.#lostFrom === 0) this.#lostFrom = this.#entries[0]?.index ?? 0;
    }
    this.#entries = [];
    this.#pendingBytes = 0;
  }

  /** The pending entries, starting with a gap if an earlier append failed. */
  #entriesWithGap(): readonly EntryEvents[] {
    if (this.#lostFrom === 0) return this.#entries;
    // The position must not advance without the gap, or a restart would hide the loss.
    const last = { index: this.#index, timeMs: this.#reader.position.timeMs };
    const [first = last, ...rest] = this.#entries;
    const events = [gapEvent(this.#lostFrom, 'failed')];
    invariant(this.#lostFrom <= first.index, 'lost entries precede pending ones');
    return [{ ...first, events }, ...rest];
  }

  /** Makes the stored events durable. Call this before a checkpoint. */
  sync(): void {
    this.#options.store.sync();
  }
}
