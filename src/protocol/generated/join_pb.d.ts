// Generated from join.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

export interface JoinOffer {
  format: number;
  ca: string;
}

export declare const JoinOfferSchema: Schema<JoinOffer>;

export interface JoinRequest {
  format: number;
  cluster: string;
  name: string;
  storeId: string;
  peerAddress: string;
  apiUrl: string;
  peerRequest: string;
  httpsRequest: string;
  probe: Uint8Array;
  signature: Uint8Array;
  sqliteVersions?: string;
}

export declare const JoinRequestSchema: Schema<JoinRequest>;

export interface JoinResponse {
  format: number;
  peerCertificate: string;
  peerCa: string;
  httpsCertificate: string;
  clientCa: string;
  authFile: string;
  clusterRecord: Uint8Array;
}

export declare const JoinResponseSchema: Schema<JoinResponse>;

export interface JoinRefusal {
  format: number;
  code: string;
  message: string;
  hint: string;
}

export declare const JoinRefusalSchema: Schema<JoinRefusal>;
