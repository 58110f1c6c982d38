// In-memory indexes of the log: its segments, and the file positions of entries.
import { indexAfter, type LogIndex } from '#raft/types.ts';
import { positionSpacingBytes } from './limits.ts';
import type { LogRecord } from './log-record.ts';
import type { SegmentHeader } from './segment-header.ts';

/** One segment. */
export type Segment = Pick<SegmentHeader, 'number' | 'bytes' | 'salt' | 'firstFrame'>;

interface SegmentRange {
  readonly segment: Segment;
  /** The last entry of the log that lies in this segment or before it. */
  endIndex: LogIndex;
}

/** All segments, oldest first. The last one is active. */
export class SegmentList {
  readonly #ranges: SegmentRange[] = [];

  get last(): Segment | undefined {
    return this.#ranges.at(-1)?.segment;
  }

  /** The segments from the one with this number on. */
  from(number: number): readonly Segment[] {
    return this.#ranges.map(({ segment }) => segment).filter((segment) => segment.number >= number);
  }

  /** Adds a new active segment to a log that ends at `lastIndex`. */
  add(segment: Segment, lastIndex: LogIndex): void {
    this.#ranges.push({ segment, endIndex: lastIndex });
  }

  /** Records a batch written to the active segment. `lastIndex` is the new end of the log. */
  apply(records: readonly LogRecord[], lastIndex: LogIndex): void {
    for (const record of records) {
      if (record.kind === 'truncate') this.#capEndIndexes(indexAfter(record.from, -1));
      else if (record.kind === 'snapshot') this.#capEndIndexes(record.index);
    }
    const last = this.#ranges.at(-1);
    if (last !== undefined) last.endIndex = lastIndex;
  }

  /** Returns the oldest segment and its last index, if it is inactive and ends by `index`. */
  oldestWithin(index: LogIndex): { segment: Segment; endIndex: LogIndex } | undefined {
    const oldest = this.#ranges[0];
    if (oldest === undefined || this.#ranges.length === 1) return undefined;
    return oldest.endIndex <= index ? oldest : undefined;
  }

  removeOldest(): void {
    this.#ranges.shift();
  }

  #capEndIndexes(index: LogIndex): void {
    for (const range of this.#ranges) if (range.endIndex > index) range.endIndex = index;
  }
}

/** A frame in a segment. */
export interface LogPosition {
  readonly segment: number;
  readonly position: number;
  /** The frame's number. */
  readonly frame: number;
}

interface Point extends LogPosition {
  readonly index: LogIndex;
}

/**
 * A sparse index from entries to file positions. Every entry from a point's index on lies at or
 * after its position. Truncated entries may lie there too; the reader recognizes them by term.
 */
export class PositionIndex {
  #points: Point[] = [];

  /** Indexes the batch whose frame is at `location`. */
  apply(records: readonly LogRecord[], location: LogPosition): void {
    for (const record of records) {
      if (record.kind === 'entry') this.#maybeAddPoint(record.entry.index, location);
      else if (record.kind === 'truncate') this.#truncate(record.from);
      else if (record.kind === 'snapshot') this.#points = [];
    }
  }

  /** Where to start reading for `index`. Undefined means the start of the first segment. */
  find(index: LogIndex): LogPosition | undefined {
    return this.#points.findLast((point) => point.index <= index);
  }

  /**
   * For reading backwards: the index of the nearest point that is `bytes` before `index` or in an
   * earlier segment. Undefined means the start of the log.
   */
  indexBefore(index: LogIndex, bytes: number): LogIndex | undefined {
    const last = this.#points.findLast((point) => point.index < index);
    if (last === undefined) return undefined;
    const isFarther = ({ segment, position }: Point): boolean =>
      segment < last.segment || position <= last.position - bytes;
    return this.#points.findLast((point) => point.index < index && isFarther(point))?.index;
  }

  /** Drops the points of all segments up to and including this number. */
  removeSegments(through: number): void {
    this.#points = this.#points.filter((point) => point.segment > through);
  }

  #maybeAddPoint(index: LogIndex, location: LogPosition): void {
    const last = this.#points.at(-1);
    const isNearLastPoint =
      last !== undefined &&
      last.segment === location.segment &&
      location.position - last.position < positionSpacingBytes;
    if (!isNearLastPoint) this.#points.push({ index, ...location });
  }

  #truncate(from: LogIndex): void {
    while ((this.#points.at(-1)?.index ?? 0) >= from) this.#points.pop();
  }
}
