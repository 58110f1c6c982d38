// Generated from forward.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

export interface ForwardRequest {
  format: number;
  kind: number;
  level: number;
  render: number;
  transaction: boolean;
  timeoutMs: number;
  user: string;
  requestId: string;
  clientAddress: string;
  statements: Statements | null;
  idempotencyKey: string;
  linearizableTimeoutMs: number;
  dbTimeoutMs: number;
  transactionId: string;
  foreignKeys?: boolean;
  doubleQuotedStrings?: boolean;
  tokenId: string;
  claim: BatonClaim | null;
  serial?: string;
  mark?: string;
  startWithinMs?: number;
  attempt: BeginAttempt | null;
  guardsReplace?: boolean;
  issuance: Issuance | null;
  concurrency?: number;
}

export declare const ForwardRequestSchema: Schema<ForwardRequest>;

export declare const ForwardRequest_Kind: {"UNSPECIFIED":0,"EXECUTE":1,"QUERY":2,"REQUEST":3,"LOAD":4,"LOAD_STEP":5,"TRANSACTION_OPEN":6,"TRANSACTION_RUN":7,"TRANSACTION_COMMIT":8,"TRANSACTION_ROLLBACK":9,"DESCRIBE":10,"STREAM_SAVE":11,"STREAM_RESUME":12,"READ_BEGIN":13,"RESULT_NEXT":14,"RESULT_CLOSE":15,"TRANSACTION_CLAIM":16,"BULK_STEP":18};

export declare const ForwardRequest_Level: {"UNSPECIFIED":0,"NONE":1,"WEAK":2,"LINEARIZABLE":3,"STRONG":4};

export interface BeginAttempt {
  key: string;
  number: number;
}

export declare const BeginAttemptSchema: Schema<BeginAttempt>;

export interface Issuance {
  issuer: string;
  issuedMs: number;
}

export declare const IssuanceSchema: Schema<Issuance>;

export interface BatonClaim {
  token: string;
  nextToken: string;
  repeatsCommit: boolean;
}

export declare const BatonClaimSchema: Schema<BatonClaim>;

export interface ForwardHeader {
  kind: number;
  user: string;
  requestId: string;
  clientAddress: string;
  transactionId: string;
  tokenId: string;
  serial?: string;
}

export declare const ForwardHeaderSchema: Schema<ForwardHeader>;

export interface ForwardReply {
  status: number;
  raftIndex: number;
  microseconds: number;
  servedBy: string;
  error: string;
  json: Uint8Array;
  warning: string;
  resultId: string;
  condition: string;
  reason: string;
}

export declare const ForwardReplySchema: Schema<ForwardReply>;

export interface Statements {
  texts: string[];
  textIndexes: number[];
  parameterCounts: number[];
  kinds: number[];
  integers: bigint[];
  reals: number[];
  strings: string[];
  blobs: Uint8Array[];
  namings: Naming[];
}

export interface Naming {
  statement: number;
  names: string[];
  places: number[];
}

export interface Idempotency {
  key: string;
  digest: Uint8Array;
  render: number;
  since?: number;
}

export interface Interactive {
  id: string;
  commits: boolean;
  timeMs: number;
  seed: Uint8Array;
  steps: Uint8Array[];
}

export interface Command {
  format: number;
  transaction: boolean;
  changesSchema: boolean;
  schemaIndex: number;
  user: string;
  requestId: string;
  statements: Statements | null;
  idempotency: Idempotency | null;
  interactive: Interactive | null;
  foreignKeys?: boolean;
  credentialId?: string;
  clientAddress?: string;
  endsWithFailedTransaction?: boolean;
}

export interface Maintenance {
  format: number;
  kind: number;
  user?: string;
  requestId?: string;
  credentialId?: string;
  clientAddress?: string;
  erasesResults?: boolean;
  sqlite?: string;
}
