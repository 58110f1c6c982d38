// Crash recovery. Verifies every frame and segment boundary. A torn last frame was never
// acknowledged and is dropped; any other damage prevents startup.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { Entry } from '#raft/types.ts';
import { readWindowBytes } from './limits.ts';
import { decodeBatch, type LogRecord } from './log-record.ts';
import { LogState } from './log-state.ts';
import {
  type Frame,
  parseSegmentFileName,
  readFirstPage,
  SegmentReader,
  segmentNameOf,
  withOpenFile,
} from './segment-file.ts';
import { decodeSegmentHeader, type SegmentHeader, segmentHeaderBytes } from './segment-header.ts';
import { PositionIndex, SegmentList } from './segment-list.ts';
import { readMarker } from './segment-marker.ts';

/** The result of recovery. */
export interface RecoveredSegments {
  readonly segments: SegmentList;
  readonly state: LogState;
  readonly positions: PositionIndex;
  /** Every configuration entry in the log, in order. */
  readonly configurationEntries: readonly Entry[];
  /** The number of the next frame, and its offset in the last segment. */
  readonly nextFrame: number;
  readonly end: number;
  /** Where the last complete frame begins; undefined when the last segment has none. */
  readonly lastFrame: number | undefined;
}

/** Builds the error for a log that has lost acknowledged data. */
export const logDamagedError = (location: string, reason: string): CodedError =>
  new CodedError('log_damaged', `The Raft log is damaged at ${location}: ${reason}.`, {
    hint:
      'Nothing was changed. If the cluster is still available, remove this node and let it join again ' +
      'with an empty directory: see "Replacing a node" in docs/guides/recovery.md. Never restore an older ' +
      'copy of the directory: the node could vote twice in one term. ' +
      'Keep its authority directory, if it has one. ' +
      'If the cluster is not available, keep this directory and see "A log or a database cannot be read" in the same guide.',
  });

/**
 * Reads all segments. Returns undefined if there are none.
 *
 * @throws CodedError `log_damaged` if acknowledged data is missing or corrupt, or
 *   `format_too_new`
 */
export const recoverSegments = (
  files: FileSystem,
  directory: string,
): RecoveredSegments | undefined => {
  const recovery = new Recovery(files, directory);
  const numbers = listSegmentNumbers(files, directory);
  let expected = numbers[0];
  for (const number of numbers) {
    if (number !== expected)
      throw logDamagedError(directory, `${segmentNameOf(expected ?? 0)} is missing`);
    recovery.readSegment(number, number === numbers.at(-1));
    expected = number + 1;
  }
  const newest = readMarker(files, directory);
  if (newest >= (expected ?? 1))
    throw logDamagedError(directory, `${segmentNameOf(newest)} is missing`);
  return recovery.result();
};

/**
 * Reads only the newest header, and leaves all other problems to the recovery.
 *
 * @throws CodedError `format_too_new`
 */
export const refuseNewerLog = (files: FileSystem, directory: string): void => {
  try {
    const path = join(directory, segmentNameOf(listSegmentNumbers(files, directory).at(-1) ?? 1));
    withOpenFile(files, path, (file) => decodeSegmentHeader(readFirstPage(file), path));
  } catch (error) {
    if (error instanceof CodedError && error.code === 'format_too_new') throw error;
  }
};

/** The numbers of the segments in the directory, ascending. */
const listSegmentNumbers = (files: FileSystem, directory: string): number[] => {
  const numbers: number[] = [];
  for (const name of files.list(directory)) {
    const file = parseSegmentFileName(name);
    if (file?.kind === 'segment') numbers.push(file.number);
  }
  return numbers.sort((a, b) => a - b);
};

class Recovery {
  readonly #files: FileSystem;
  readonly #directory: string;
  /** Segments with a valid header. */
  readonly #segments = new SegmentList();
  /** The offset after the last valid frame. */
  #end = 0;
  readonly #positions = new PositionIndex();
  #state: LogState | undefined;
  #configurationEntries: Entry[] = [];
  readonly #scratch = Buffer.allocUnsafeSlow(readWindowBytes);
  #nextFrame = 0;
  #lastFrame: number | undefined;

  constructor(files: FileSystem, directory: string) {
    this.#files = files;
    this.#directory = directory;
  }

  result(): RecoveredSegments | undefined {
    if (this.#state === undefined) return undefined;
    return {
      segments: this.#segments,
      state: this.#state,
      positions: this.#positions,
      configurationEntries: this.#configurationEntries,
      nextFrame: this.#nextFrame,
      end: this.#end,
      lastFrame: this.#lastFrame,
    };
  }

  readSegment(number: number, isLast: boolean): void {
    const path = join(this.#directory, segmentNameOf(number));
    withOpenFile(this.#files, path, (file) => {
      const header = decodeSegmentHeader(readFirstPage(file), path);
      if (header === undefined || header.number !== number) {
        throw logDamagedError(path, 'the segment header is corrupt');
      }
      const state = this.#applyHeader(header, path);
      const actualBytes = file.status().bytes;
      const bytes = Math.max(actualBytes, header.bytes);
      const { salt, firstFrame } = header;
      this.#segments.add({ number, bytes, salt, firstFrame }, state.terms.lastIndex);
      const reader = new SegmentReader(file, header, this.#scratch);
      this.#end = segmentHeaderBytes;
      this.#lastFrame = undefined;
      for (;;) {
        const frame = reader.frameAt(this.#end, this.#nextFrame);
        if (frame === undefined) break;
        this.#apply(state, frame, number, path);
      }
      // A crash never shortens a segment, and the loss would otherwise look like a torn last frame.
      if (actualBytes < bytes)
        throw logDamagedError(path, `it has ${actualBytes} bytes but was created with ${bytes}`);
      if (!isLast) return;
      const laterFrameOffset = reader.findLaterFrame(this.#end, this.#nextFrame);
      if (laterFrameOffset !== undefined) {
        throw logDamagedError(
          `${path}, byte ${this.#end}`,
          `the frame is corrupt, but a later frame exists at byte ${laterFrameOffset}`,
        );
      }
    });
  }

  /** Checks that a segment's header matches the state left by the previous segments. */
  #applyHeader(header: SegmentHeader, path: string): LogState {
    const { hardState, previousIndex: index, previousTerm: term, firstFrame } = header;
    const state = this.#state;
    if (state === undefined) {
      this.#state = new LogState({ hardState, index, term });
      this.#nextFrame = firstFrame;
      return this.#state;
    }
    const isContinuous =
      firstFrame === this.#nextFrame &&
      index === state.terms.lastIndex &&
      term === state.terms.lastTerm &&
      hardState.term === state.hardState.term &&
      hardState.votedFor === state.hardState.votedFor &&
      hardState.commitIndex === state.hardState.commitIndex;
    if (!isContinuous) {
      throw logDamagedError(
        path,
        `it begins with frame ${firstFrame} after entry ${index}, but the previous segment ` +
          `ends at frame ${this.#nextFrame - 1} and entry ${state.terms.lastIndex}`,
      );
    }
    return state;
  }

  #apply(state: LogState, frame: Frame, segment: number, path: string): void {
    const location = `${path}, byte ${frame.position}`;
    const records = decodeFrame(frame, location);
    const reason = state.apply(records);
    if (reason !== undefined) throw logDamagedError(location, reason);
    const position = { segment, position: frame.position, frame: frame.frame };
    this.#positions.apply(records, position);
    this.#segments.apply(records, state.terms.lastIndex);
    for (const record of records) this.#trackConfiguration(record);
    this.#lastFrame = frame.position;
    this.#nextFrame = frame.frame + 1;
    this.#end = frame.end;
  }

  #trackConfiguration(record: LogRecord): void {
    if (record.kind === 'truncate') {
      this.#configurationEntries = this.#configurationEntries.filter(
        (entry) => entry.index < record.from,
      );
    } else if (record.kind === 'snapshot') {
      this.#configurationEntries = [];
    } else if (record.kind === 'entry' && record.entry.kind === 'configuration') {
      const { entry } = record;
      // A copy: the entry's data is a view into a window of the file.
      this.#configurationEntries.push({ ...entry, data: new Uint8Array(entry.data) });
    }
  }
}

/** Decodes a frame. Its checksum is valid, so a parse error means a bug or a newer format. */
export const decodeFrame = (frame: Frame, location: string): readonly LogRecord[] => {
  try {
    return decodeBatch(frame.payload);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    throw logDamagedError(location, error.message);
  }
};
