// What node and fronts say to each other about requests that are under way. Goes over the same pipe
// as the rest: its numbers start at 50.

import type { KillVerdict } from '#http/service/running-requests.ts';
import { emptyCodec, jsonCodec, type Method, type SeamEvent } from '#ipc/channel.ts';
import type { DoneReply, RunningQuery } from '#protocol/backend.ts';

/** Front to node: what all fronts have under way. */
export const listQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 50,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Front to node: end a request. */
export const killQuery: Method<{ readonly id: string }, DoneReply> = {
  kind: 51,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Node to front: what it has under way. */
export const frontQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 52,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Node to front: end a request, if it has it. */
export const killInFront: Method<{ readonly id: string }, KillVerdict> = {
  kind: 53,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Front to node: nobody waits for this query, which the leader has. */
export const abandonQuery: SeamEvent<{ readonly id: string }> = { kind: 54, value: jsonCodec() };
