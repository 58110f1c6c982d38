// The IPC methods of the sender process. It reads secrets from their files itself.

import type { WebhookSettings } from '#config/settings.ts';
import { type ChannelEvent, jsonCodec, type Method } from '#ipc/channel.ts';

export interface SenderStart {
  readonly directory: string;
  /** Sent to the receiver as `node_id`. */
  readonly node: string;
  readonly webhook: WebhookSettings;
}

/** The sender's progress. */
export interface SenderState {
  /** All changes up to this log index were delivered or filtered out. */
  readonly highWater: number;
  /** Totals since the process started. */
  readonly sent: { readonly requests: number; readonly events: number };
  readonly failures: number;
  readonly consecutiveFailures: number;
  /** The error of the last attempt; empty after a success. */
  readonly problem: string;
}

/** Starts posting. `error` is empty on success. */
export const startSender: Method<SenderStart, { readonly error: string }> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Sent whenever the state changes. */
export const senderState: ChannelEvent<SenderState> = { kind: 2, value: jsonCodec() };
