// Generated from peer.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

export interface HelloVersion {
  version: number;
}

export declare const HelloVersionSchema: Schema<HelloVersion>;

export interface Hello {
  version: number;
  cluster: Uint8Array;
  name: string;
  storeId: Uint8Array;
  boot: Uint8Array;
  connection: number;
  engine: string;
  address: string;
  keyHistory: Uint8Array;
  dataFormat: number;
  abilities: string;
}

export declare const HelloSchema: Schema<Hello>;

export interface KeyHistory {
  changes: KeyChange[];
}

export declare const KeyHistorySchema: Schema<KeyHistory>;

export interface KeyChange {
  publicKey: Uint8Array;
  signature: Uint8Array;
}

export declare const KeyChangeSchema: Schema<KeyChange>;

export interface Refusal {
  reason: string;
  code: string;
}

export declare const RefusalSchema: Schema<Refusal>;

export interface Call {
  id: number;
  method: number;
  payload: Uint8Array;
}

export declare const CallSchema: Schema<Call>;

export interface Reply {
  id: number;
  outcome: number;
  payload: Uint8Array;
}

export declare const ReplySchema: Schema<Reply>;

export interface SnapshotOffer {
  formatVersion: number;
  senderTerm: number;
  index: number;
  term: number;
  bytes: number;
  rawBytes: number;
  digest: Uint8Array;
  configuration: Uint8Array;
}

export declare const SnapshotOfferSchema: Schema<SnapshotOffer>;

export interface SnapshotProgress {
  received: number;
  complete: boolean;
}

export declare const SnapshotProgressSchema: Schema<SnapshotProgress>;

export interface Entry {
  term: number;
  kind: number;
  data: Uint8Array;
}

export declare const EntrySchema: Schema<Entry>;

export interface Append {
  from: string;
  to: string;
  term: number;
  prevIndex: number;
  prevTerm: number;
  commitIndex: number;
  entries: Entry[];
}

export declare const AppendSchema: Schema<Append>;

export interface AppendReply {
  from: string;
  to: string;
  term: number;
  accepted: boolean;
  matchIndex: number;
  rejectedIndex: number;
  hintIndex: number;
  hintTerm: number;
  lastIndex: number;
}

export declare const AppendReplySchema: Schema<AppendReply>;

export interface VoteRequest {
  from: string;
  to: string;
  term: number;
  preVote: boolean;
  transfer: boolean;
  lastIndex: number;
  lastTerm: number;
}

export declare const VoteRequestSchema: Schema<VoteRequest>;

export interface VoteReply {
  from: string;
  to: string;
  term: number;
  preVote: boolean;
  granted: boolean;
}

export declare const VoteReplySchema: Schema<VoteReply>;

export interface Heartbeat {
  from: string;
  to: string;
  term: number;
  commitIndex: number;
  readContext: number;
  leaderCommitIndex: number;
  clockSkewMs: number;
  sentMs: number;
}

export declare const HeartbeatSchema: Schema<Heartbeat>;

export interface HeartbeatReply {
  from: string;
  to: string;
  term: number;
  readContext: number;
  note: Uint8Array;
  partialBytes: number;
  report: NodeReport | null;
  sentMs: number;
  electionMs: number;
}

export declare const HeartbeatReplySchema: Schema<HeartbeatReply>;

export interface NodeReport {
  rank: number;
  wallMs: number;
  isFull: boolean;
  applyingMs: number;
  faults: string[];
  reachedVoters: number;
}

export declare const NodeReportSchema: Schema<NodeReport>;

export interface OutcomeNote {
  version: number;
  appliedIndex: number;
  marks: OutcomeMark[];
  quarantined: boolean;
}

export declare const OutcomeNoteSchema: Schema<OutcomeNote>;

export interface OutcomeMark {
  index: number;
  chain: Uint8Array;
}

export declare const OutcomeMarkSchema: Schema<OutcomeMark>;

export interface TimeoutNow {
  from: string;
  to: string;
  term: number;
}

export declare const TimeoutNowSchema: Schema<TimeoutNow>;
