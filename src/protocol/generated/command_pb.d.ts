// Generated from command.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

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

export declare const StatementsSchema: Schema<Statements>;

export declare const Statements_Kind: {"UNSPECIFIED":0,"NULL":1,"FALSE":2,"TRUE":3,"INTEGER":4,"REAL":5,"STRING":6,"BLOB":7};

export interface Naming {
  statement: number;
  names: string[];
  places: number[];
}

export declare const NamingSchema: Schema<Naming>;

export interface Idempotency {
  key: string;
  digest: Uint8Array;
  render: number;
  since?: number;
}

export declare const IdempotencySchema: Schema<Idempotency>;

export interface Interactive {
  id: string;
  commits: boolean;
  timeMs: number;
  seed: Uint8Array;
  steps: Uint8Array[];
}

export declare const InteractiveSchema: Schema<Interactive>;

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

export declare const CommandSchema: Schema<Command>;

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

export declare const MaintenanceSchema: Schema<Maintenance>;

export declare const Maintenance_Kind: {"UNSPECIFIED":0,"VACUUM":1,"OPTIMIZE":2,"SWITCH_SQLITE":3};
