// Generated from configuration.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

export interface Configuration {
  format: number;
  voters: string[];
  votersOutgoing: string[];
  learners: string[];
  learnersNext: string[];
  autoLeave: boolean;
  context: Uint8Array;
}

export declare const ConfigurationSchema: Schema<Configuration>;

export interface Member {
  name: string;
  storeId: string;
  keyPin: string;
  peerAddress: string;
  apiUrl: string;
  readReplica: boolean;
}

export declare const MemberSchema: Schema<Member>;

export interface Grant {
  name: string;
  publicKey: string;
  expiresMs: number;
  readReplica: boolean;
  usedMs: number;
  usedFrom: string;
}

export declare const GrantSchema: Schema<Grant>;

export interface Tombstone {
  name: string;
  storeId: string;
  keyPin: string;
}

export declare const TombstoneSchema: Schema<Tombstone>;

export interface Denied {
  name: string;
  serial: string;
  issuer: string;
  deniedMs: number;
  reason: string;
  keyPin: string;
}

export declare const DeniedSchema: Schema<Denied>;

export interface ClusterRecord {
  format: number;
  members: Member[];
  settings: Uint8Array;
  grants: Grant[];
  tombstones: Tombstone[];
  denied: Denied[];
  users: string;
  origin: ArchiveOrigin | null;
  dataFormat: number;
  joinSettings: string;
  firstStoreId: string;
}

export declare const ClusterRecordSchema: Schema<ClusterRecord>;

export interface ArchiveOrigin {
  cluster: string;
  predecessor: ArchivePosition | null;
  isStarting: boolean;
}

export declare const ArchiveOriginSchema: Schema<ArchiveOrigin>;

export interface ArchivePosition {
  cluster: string;
  timeline: number;
  index: number;
}

export declare const ArchivePositionSchema: Schema<ArchivePosition>;

export interface ClusterSettings {
  version: number;
  foreignKeys: boolean;
  keysUnasked: boolean;
  readOnlyReplicas: boolean;
}

export declare const ClusterSettingsSchema: Schema<ClusterSettings>;
