// The synchronous log implementation, used by the log thread and the simulator. An append is one
// write and one fdatasync. Disk errors are fatal, because a retried sync could falsely succeed. The
// exception is a full disk, after which the batch may be retried.

import { dirname, join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { type FileSystem, isDiskFull, type OpenFile } from '#base/io/file-system.ts';
import { DroppedFiles } from '#base/io/large-file.ts';
import { requirePrivate } from '#base/io/private-path.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import type { DurableLogOptions, RecoveredLog } from './durable-log.ts';
import { crcSeedOf, encodeFrameHeader, frameBytesOf } from './frame.ts';
import { spareThresholdFraction } from './limits.ts';
import { decodeBatch } from './log-record.ts';
import { emptyLogState, LogState } from './log-state.ts';
import { EntryReader } from './read-entries.ts';
import { logDamagedError, type RecoveredSegments, recoverSegments } from './recover-log.ts';
import { SegmentReader, segmentNameOf } from './segment-file.ts';
import { encodeSegmentHeader, saltBytes, segmentHeaderBytes } from './segment-header.ts';
import { PositionIndex, type Segment, SegmentList } from './segment-list.ts';
import { writeMarker } from './segment-marker.ts';
import { SpareSegments } from './spare-segments.ts';

/** The segment being written. */
interface ActiveSegment {
  readonly segment: Segment;
  readonly crcSeed: number;
  readonly file: OpenFile;
  /** Offset of the next frame. */
  position: number;
}

/** The files of an open log. */
export class SegmentedLog {
  readonly recovered: RecoveredLog;
  readonly #options: DurableLogOptions;
  readonly #effects: NodeEffects;
  readonly #state: LogState;
  readonly #segments: SegmentList;
  readonly #positions: PositionIndex;
  readonly #reader: EntryReader;
  readonly #spares: SpareSegments;
  /** Compacted segments whose space has not been reclaimed yet. */
  readonly #compacted = new DroppedFiles();
  #active: ActiveSegment;
  #nextFrame: number;
  #failed = false;
  /** The segments up to this number are deleted instead of reused. */
  #sealedNumber = 0;

  /**
   * Opens or creates a log.
   *
   * @throws a system error, or CodedError `log_damaged`, `data_directory_foreign`,
   *   `file_permissions` or `disk_full`
   */
  constructor(options: DurableLogOptions, effects: NodeEffects) {
    this.#options = options;
    this.#effects = effects;
    const { files } = effects;
    const { directory, segmentBytes } = options;
    invariant(segmentBytes > segmentHeaderBytes, 'a segment is larger than its header');
    ensureDirectory(files, directory);
    const existing = recoverSegments(files, directory);
    this.#state = existing?.state ?? new LogState(emptyLogState);
    this.#segments = existing?.segments ?? new SegmentList();
    this.#positions = existing?.positions ?? new PositionIndex();
    this.#nextFrame = existing?.nextFrame ?? 1;
    this.#spares = new SpareSegments(files, directory, segmentBytes);
    // Directory entries from the previous run may not be durable yet.
    files.syncDirectory(directory);
    this.#active =
      existing === undefined ? this.#startSegment(0) : this.#reopenLastSegment(existing);
    this.#reader = new EntryReader(files, directory, this.#segments, this.#positions, this.#state);
    const { terms, hardState } = this.#state;
    this.recovered = {
      hardState,
      compactedIndex: terms.compactedIndex,
      compactedTerm: terms.compactedTerm,
      terms: [...terms.ranges],
      lastIndex: terms.lastIndex,
      recentEntries: this.#reader.newest(options.recentBytesMax),
      configurationEntries: existing?.configurationEntries ?? [],
    };
  }

  /**
   * Writes and syncs an encoded batch.
   *
   * @returns the duration of the fdatasync in microseconds
   * @throws CodedError `disk_full` if nothing changed and the batch may be retried. Any other error
   *   is fatal.
   */
  append(payload: Uint8Array): number {
    return this.#write(() => this.#append(payload));
  }

  /**
   * Reads at least one entry starting at `from`, then up to `bytesMax`. Returns none if `from` is
   * outside the log. Throws CodedError `log_damaged` if they are corrupt.
   */
  read(from: LogIndex, bytesMax: number): Entry[] {
    return this.#reader.read(from, this.#state.terms.lastIndex, bytesMax);
  }

  /** Removes the oldest segments that contain no entries after `index`. */
  compact(index: LogIndex): void {
    invariant(!this.#failed, 'nothing is compacted from a log that has failed');
    try {
      this.#compact(index);
    } catch (error) {
      this.#failed = true;
      throw error;
    }
  }

  /**
   * See `DurableLog.seal`.
   *
   * @throws CodedError `disk_full`, after which the log is still usable. Any other error is fatal.
   */
  seal(): LogIndex {
    this.#write(() => {
      this.#sealedNumber = this.#active.segment.number;
      this.#spares.removeAll();
      this.#rotate(0);
    });
    return this.#state.terms.lastIndex;
  }

  /** The path of a segment that was deleted, replaced or cut, if any. Throws file system errors. */
  findMissingFile(): string | undefined {
    const missing = this.#segments.from(0).find((segment) => !this.#isInPlace(segment));
    return missing && this.#pathOf(missing);
  }

  /** A copy of a finished segment is as good as the original, but one of the active one is not. */
  #isInPlace(segment: Segment): boolean {
    const status = this.#effects.files.status(this.#pathOf(segment));
    if (status === undefined || status.bytes < segment.bytes) return false;
    return segment !== this.#active.segment || status.inode === this.#active.file.status().inode;
  }

  /** For the steps after which `findMissingFile` could no longer tell. */
  #requireInPlace(segment: Segment): void {
    if (!this.#isInPlace(segment))
      throw logDamagedError(this.#pathOf(segment), 'it was deleted, replaced or truncated');
  }

  #pathOf({ number }: Segment): string {
    return join(this.#options.directory, segmentNameOf(number));
  }

  /** Whether `prepare` or `reclaimSpace` has anything to do. */
  get hasBackgroundWork(): boolean {
    return this.#isSpareDue || !this.#compacted.isEmpty;
  }

  get #isSpareDue(): boolean {
    const { position, segment } = this.#active;
    return position >= segment.bytes * spareThresholdFraction && !this.#spares.isReady;
  }

  /**
   * Preallocates part of the next segment if it is due, and returns whether work remains. Call it
   * when idle, so that an append does not have to do this work.
   */
  prepare(): boolean {
    if (this.#failed || !this.#isSpareDue) return false;
    try {
      return this.#spares.prepareSlice();
    } catch (error) {
      // Leave the space to appends, which report a full disk themselves.
      this.#spares.abandon();
      if (!isDiskFull(error)) throw error;
      return false;
    }
  }

  /** Frees part of the compacted segments' space. Returns whether more remains. */
  reclaimSpace(): boolean {
    return !this.#failed && this.#compacted.step();
  }

  /** Closes the files. */
  close(): void {
    this.#failed = true;
    this.#compacted.close();
    this.#spares.close();
    this.#active.file.close();
  }

  #write<Result>(work: () => Result): Result {
    invariant(!this.#failed, 'nothing is written to a log that has failed');
    try {
      return work();
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'disk_full')) this.#failed = true;
      throw error;
    }
  }

  #append(payload: Uint8Array): number {
    const records = decodeBatch(payload);
    const bytes = frameBytesOf(payload.length);
    if (this.#active.position + bytes > this.#active.segment.bytes) this.#rotate(bytes);
    const active = this.#active;
    const header = encodeFrameHeader(this.#nextFrame, payload, active.crcSeed);
    const { clock } = this.#effects;
    const start = clock.monotonicMs();
    // A full disk may leave a partial frame. Recovery drops it, and a retry overwrites it.
    translateDiskFull(() => active.file.write([header, payload], active.position));
    active.file.syncData();
    const micros = Math.round((clock.monotonicMs() - start) * 1000);

    const reason = this.#state.apply(records);
    invariant(reason === undefined, `an append is consistent with the log: ${reason}`);
    const { segment, position } = active;
    this.#positions.apply(records, { segment: segment.number, position, frame: this.#nextFrame });
    this.#segments.apply(records, this.#state.terms.lastIndex);
    active.position += bytes;
    this.#nextFrame += 1;
    if (records.some((record) => record.kind === 'snapshot')) {
      this.#compact(this.#state.terms.compactedIndex);
    }
    return micros;
  }

  #rotate(frameBytes: number): void {
    const previous = this.#active;
    this.#requireInPlace(previous.segment);
    this.#active = this.#startSegment(frameBytes);
    previous.file.close();
  }

  /** Starts a segment large enough for the frame. It is renamed only after its header is synced. */
  #startSegment(frameBytes: number): ActiveSegment {
    const { files, random } = this.#effects;
    const { directory, segmentBytes } = this.#options;
    const number = (this.#segments.last?.number ?? 0) + 1;
    const fileBytes = Math.max(segmentBytes, segmentHeaderBytes + frameBytes);
    const spare = translateDiskFull(
      () => this.#spares.take(fileBytes),
      () => this.#spares.abandon(),
    );
    const salt = random.bytes(saltBytes);
    const { hardState, terms } = this.#state;
    const page = encodeSegmentHeader({
      number,
      salt,
      firstFrame: this.#nextFrame,
      hardState,
      previousIndex: terms.lastIndex,
      previousTerm: terms.lastTerm,
      bytes: fileBytes,
    });
    const file = files.open(spare, 'write');
    try {
      translateDiskFull(() => file.write([page], 0));
      file.syncData();
    } catch (error) {
      file.close();
      this.#spares.discard(spare);
      throw error;
    }
    files.rename(spare, join(directory, segmentNameOf(number)));
    files.syncDirectory(directory);
    writeMarker(files, directory, number);
    this.#spares.untrack(spare);
    const segment = { number, bytes: fileBytes, salt, firstFrame: this.#nextFrame };
    this.#segments.add(segment, terms.lastIndex);
    return { segment, crcSeed: crcSeedOf(salt), file, position: segmentHeaderBytes };
  }

  /** Reopens the last segment for appending. */
  #reopenLastSegment(existing: RecoveredSegments): ActiveSegment {
    const segment = this.#segments.last;
    invariant(segment !== undefined, 'a recovered log has a segment');
    const file = this.#effects.files.open(this.#pathOf(segment), 'write');
    if (existing.lastFrame !== undefined) {
      // Rewrite the last frame, which may exist only in the page cache. If the previous run's sync
      // failed, a sync alone would succeed without writing it.
      const frame = new SegmentReader(file, segment).frameAt(
        existing.lastFrame,
        existing.nextFrame - 1,
      );
      invariant(frame !== undefined, 'the last frame can be read twice');
      const header = encodeFrameHeader(frame.frame, frame.payload, crcSeedOf(segment.salt));
      file.write([header, frame.payload], frame.position);
      file.syncData();
    }
    writeMarker(this.#effects.files, this.#options.directory, segment.number);
    return { segment, crcSeed: crcSeedOf(segment.salt), file, position: existing.end };
  }

  #compact(index: LogIndex): void {
    const { files } = this.#effects;
    const { directory, segmentBytes } = this.#options;
    const { terms } = this.#state;
    for (;;) {
      const oldest = this.#segments.oldestWithin(index);
      if (oldest === undefined) return;
      this.#requireInPlace(oldest.segment);
      const path = this.#pathOf(oldest.segment);
      const isSealed = oldest.segment.number <= this.#sealedNumber;
      if (!isSealed && oldest.segment.bytes === segmentBytes && this.#spares.hasCapacity)
        this.#spares.reuse(path);
      else {
        // Freeing the space at once would delay appends by 0.4 ms per MB.
        this.#compacted.add(files.open(path, 'write'));
        files.remove(path);
      }
      // Sync each removal, so that a crash cannot leave a gap between segments.
      files.syncDirectory(directory);
      this.#segments.removeOldest();
      this.#positions.removeSegments(oldest.segment.number);
      if (oldest.endIndex > terms.compactedIndex) terms.compact(oldest.endIndex);
    }
  }
}

const ensureDirectory = (files: FileSystem, directory: string): void => {
  const status = files.status(directory);
  if (status === undefined) {
    files.createDirectory(directory);
    files.syncDirectory(dirname(directory));
    return;
  }
  if (status.kind !== 'directory') {
    throw new CodedError('data_directory_foreign', `${directory} is not a directory.`);
  }
  requirePrivate(directory, status);
};

/** Runs `step`. If the disk is full, calls `undo` and throws CodedError `disk_full`. */
export const translateDiskFull = <T>(step: () => T, undo: () => void = () => undefined): T => {
  try {
    return step();
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    undo();
    throw new CodedError('disk_full', 'The disk has no space left for the Raft log.', {
      hint: 'Free disk space. A running server resumes automatically.',
      cause: error,
    });
  }
};
