// Generated from log.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

export interface Batch {
  records: Record[];
}

export declare const BatchSchema: Schema<Batch>;

export interface Record {
  entry?: Entry;
  hardState?: HardState;
  truncate?: Truncate;
  snapshot?: Snapshot;
}

export declare const RecordSchema: Schema<Record>;

export interface Entry {
  index: number;
  term: number;
  kind: number;
  data: Uint8Array;
}

export declare const EntrySchema: Schema<Entry>;

export interface HardState {
  term: number;
  votedFor: string;
  commitIndex: number;
}

export declare const HardStateSchema: Schema<HardState>;

export interface Truncate {
  from: number;
  previousTerm: number;
}

export declare const TruncateSchema: Schema<Truncate>;

export interface Snapshot {
  index: number;
  term: number;
}

export declare const SnapshotSchema: Schema<Snapshot>;

export interface SegmentHeader {
  number: number;
  salt: Uint8Array;
  firstFrame: number;
  hardState: HardState | null;
  previousIndex: number;
  previousTerm: number;
  bytes: number;
}

export declare const SegmentHeaderSchema: Schema<SegmentHeader>;
