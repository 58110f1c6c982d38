// Generated from load.proto by `npm run generate`. Do not edit.

import type { Schema } from '../protobuf.ts';

export interface LoadStep {
  format: number;
  kind: number;
  load: Uint8Array;
  bytes: number;
  digest: Uint8Array;
  user: string;
  requestId: string;
  data: Uint8Array;
  baseIndex: number;
  credentialId?: string;
  clientAddress?: string;
}

export declare const LoadStepSchema: Schema<LoadStep>;
