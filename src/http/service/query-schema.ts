// A running data request, as an API server reports it to its node.
import * as Type from 'typebox';
import { queryStates } from '#json/cluster-overview.ts';
import { amount, fields, text } from '#json/message-shape.ts';
import { count } from '#json/shapes.ts';
import { forwardKinds } from '#protocol/forward.ts';

export const runningQuerySchema = fields({
  /** The request id, which forwarding preserves. */
  id:
    /** The first statement, truncated and with literals redacted. */
    text,
  user: text,
  /** The client's address. */
  address: text,
  kind: Type.Enum(forwardKinds),
  /**
   * `executing`: the writer runs it. `proposed`: it waits for the writer, or is in the log.
   * `forwarded`: the leader has it. `sending`: the client has yet to take a chunk of its result.
   */
  state: Type.Enum(queryStates),
  text,
  statements: count(),
  /** Elapsed time. */
  ms: amount,
});
