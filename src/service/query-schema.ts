// A running data request, as an API server reports it to its node.
import * as Type from 'typebox';
import { cancelScopes, requestStates } from '#base/json/cluster-overview.ts';
import { amount, fields, text } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import { forwardKinds } from '#protocol/forward.ts';

export const runningQuerySchema = fields({
  /** The request id, which forwarding preserves. */
  id: text,
  user: text,
  /** The client's address. */
  address: text,
  kind: Type.Enum(forwardKinds),
  /**
   * `proposed`: the node has it, and lists it as `waiting` or `executing` until it is in the log.
   * `forwarded`: the leader has it. `sending`: the client has yet to take a chunk of its result.
   */
  state: Type.Enum(requestStates),
  /** The first statement, truncated and with literals redacted. */
  text,
  statements: count(),
  /** The queued writes in it whose clients were told of success. */
  acknowledged_writes: Type.Optional(count()),
  cancels: Type.Optional(Type.Enum(cancelScopes)),
  /** Elapsed time. */
  ms: amount,
});
