// What node and API servers say to each other about requests that are under way. Goes over the same
// pipe as the rest: its numbers start at 50.

import type { RunningQuery } from '#http/backend.ts';
import type { KillVerdict } from '#http/service/running-requests.ts';
import { type ChannelEvent, emptyCodec, jsonCodec, type Method } from '#ipc/channel.ts';
import type { DoneReply } from '#protocol/backend.ts';

/** API server to node: what all API servers have under way. */
export const listQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 50,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** API server to node: end a request. */
export const killQuery: Method<{ readonly id: string }, DoneReply> = {
  kind: 51,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Node to API server: what it has under way. */
export const apiServerQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 52,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Node to API server: end a request, if it has it. */
export const killInFront: Method<{ readonly id: string }, KillVerdict> = {
  kind: 53,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: nobody waits for this query, which the leader has. */
export const abandonQuery: ChannelEvent<{ readonly id: string }> = { kind: 54, value: jsonCodec() };
