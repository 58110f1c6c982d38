// Reads entries from segments, for lagging followers and to fill the cache at startup. Checksums
// are verified on every read, so corrupt data is never returned.

import { join } from 'node:path';
import type { FileSystem } from '#base/io/file-system.ts';
import { type Entry, indexAfter, type LogIndex } from '#raft/types.ts';
import { entryBytesOf, positionSpacingBytes, readWindowBytes } from './limits.ts';
import type { LogState } from './log-state.ts';
import { decodeFrame, logDamagedError } from './recover-log.ts';
import { SegmentReader, segmentNameOf, withOpenFile } from './segment-file.ts';
import { segmentHeaderBytes } from './segment-header.ts';
import type { LogPosition, PositionIndex, Segment, SegmentList } from './segment-list.ts';

/** Step size of `newest`. The margin allows for uneven index spacing within one read window. */
const stepBytes = readWindowBytes - 2 * positionSpacingBytes;

/** A read in progress: its limits and the entries collected so far. */
interface RangeRead {
  readonly entries: Entry[];
  next: LogIndex;
  readonly through: LogIndex;
  readonly bytesMax: number;
  bytes: number;
  limitReached: boolean;
}

/** Reads entries according to the log's current state. */
export class EntryReader {
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #segments: SegmentList;
  readonly #positions: PositionIndex;
  readonly #state: LogState;

  constructor(
    files: FileSystem,
    directory: string,
    segments: SegmentList,
    positions: PositionIndex,
    state: LogState,
  ) {
    this.#files = files;
    this.#directory = directory;
    this.#segments = segments;
    this.#positions = positions;
    this.#state = state;
  }

  /** Entries `from` to `through`, at least one, within `bytesMax`; empty outside the log. */
  read(from: LogIndex, through: LogIndex, bytesMax: number): Entry[] {
    const { compactedIndex, lastIndex } = this.#state.terms;
    if (from <= compactedIndex || from > lastIndex) return [];
    const range: RangeRead = {
      entries: [],
      next: from,
      through,
      bytesMax,
      bytes: 0,
      limitReached: false,
    };
    const start = this.#positions.find(from);
    let frame = start?.frame;
    for (const segment of this.#segments.from(start?.segment ?? 0)) {
      if (
        frame !== undefined &&
        start?.segment !== segment.number &&
        frame !== segment.firstFrame
      ) {
        break;
      }
      const segmentStart = segment.number === start?.segment ? start : firstPositionOf(segment);
      frame = this.#readSegment(segment, segmentStart, range);
      if (isDone(range)) return range.entries;
    }
    throw logDamagedError(this.#directory, `entry ${range.next} can no longer be read`);
  }

  /** Returns consecutive entries from the end of the log, up to `bytesMax`. */
  newest(bytesMax: number): Entry[] {
    const { compactedIndex, lastIndex } = this.#state.terms;
    let entries: Entry[] = [];
    let bytes = 0;
    let end = lastIndex;
    // Read backwards one window at a time, because each entry retains its whole window.
    while (end > compactedIndex && bytes < bytesMax) {
      const start =
        this.#positions.indexBefore(indexAfter(end), stepBytes) ?? indexAfter(compactedIndex);
      const from = start > compactedIndex ? start : indexAfter(compactedIndex);
      const chunk = this.read(from, end, Number.POSITIVE_INFINITY);
      entries = [...chunk, ...entries];
      bytes += entryBytesOf(chunk);
      end = indexAfter(from, -1);
    }
    let first = 0;
    for (; bytes > bytesMax; first++) bytes -= entryBytesOf(entries.slice(first, first + 1));
    return entries.slice(first);
  }

  /** Reads until the request is satisfied or the segment ends. Returns the next frame number. */
  #readSegment(segment: Segment, start: LogPosition, range: RangeRead): number {
    const path = join(this.#directory, segmentNameOf(segment.number));
    return withOpenFile(this.#files, path, (file) => {
      const reader = new SegmentReader(file, segment);
      let { position, frame: number } = start;
      for (;;) {
        const frame = reader.frameAt(position, number);
        if (frame === undefined) return number;
        for (const record of decodeFrame(frame, `${path}, byte ${position}`)) {
          if (record.kind === 'entry') this.#collect(record.entry, range);
        }
        position = frame.end;
        number += 1;
        if (isDone(range)) return number;
      }
    });
  }

  /** Collects the entry if it is next. Truncated entries are recognized by their term. */
  #collect(entry: Entry, range: RangeRead): void {
    if (isDone(range) || entry.index !== range.next) return;
    if (entry.term !== this.#state.terms.termOf(entry.index)) return;
    const bytes = range.bytes + entryBytesOf([entry]);
    if (range.entries.length > 0 && bytes > range.bytesMax) {
      range.limitReached = true;
      return;
    }
    range.entries.push(entry);
    range.bytes = bytes;
    range.next = indexAfter(range.next);
  }
}

const isDone = (range: RangeRead): boolean => range.limitReached || range.next > range.through;

const firstPositionOf = (segment: Segment): LogPosition => ({
  segment: segment.number,
  position: segmentHeaderBytes,
  frame: segment.firstFrame,
});
