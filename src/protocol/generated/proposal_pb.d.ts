// Generated from proposal.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

export interface Proposal {
  format: number;
  timeMs: number;
  seed: Uint8Array;
  execution: Execution | null;
  command: Uint8Array;
  clusterTimeMs: number;
  engine?: string;
  digestsRows?: boolean;
}

export declare const ProposalSchema: Schema<Proposal>;

export interface Execution {
  digest: Uint8Array;
  cpuMs: number;
  foreignKeys: boolean;
  failures: RecordedFailure[];
  stored: StoredOutcome | null;
  rowsDigest?: Uint8Array;
}

export declare const ExecutionSchema: Schema<Execution>;

export interface RecordedFailure {
  statement: number;
  code: string;
  message: string;
  unprepared?: boolean;
}

export declare const RecordedFailureSchema: Schema<RecordedFailure>;

export interface StoredOutcome {
  error: string;
  results?: string;
}

export declare const StoredOutcomeSchema: Schema<StoredOutcome>;
