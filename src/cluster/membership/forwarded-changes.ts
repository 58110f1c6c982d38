// Sends a change of the cluster record to the leader, and carries its outcome back, as JSON.

import type { Static, TSchema } from 'typebox';
import { CodedError, type ErrorCode, type ErrorDetails, isErrorCode } from '#errors.ts';
import { isNodeName } from '#identity/names.ts';
import { parseMessage } from '#json/schema.ts';
import type { Raft } from '#raft/raft.ts';
import type { CallReply } from '#transport/transport.ts';
import type { LeadershipContext } from './leadership.ts';
import { changeTimeoutMs } from './record-changes.ts';

/** The leader's commit index after the change, or its error. */
type Outcome =
  | { readonly index: number }
  | { readonly code: ErrorCode; readonly message: string; readonly details: ErrorDetails };

/** Long enough to receive the leader's own timeout. */
const forwardMsMax = changeTimeoutMs + 2000;

/**
 * Asks the leader for a change, and returns its commit index afterwards.
 * @throws CodedError from the leader, `not_leader` if none was reached, or `timeout`
 */
export const forwardChange = async (
  { raft, transport }: LeadershipContext,
  method: number,
  request: object,
): Promise<number> => {
  const leader = String(raft.softState.leader ?? '');
  if (!isNodeName(leader)) throw new CodedError('not_leader', 'there is no leader');
  const reply = await new Promise<CallReply>((resolve) => {
    transport.call(leader, method, Buffer.from(JSON.stringify(request)), forwardMsMax, resolve);
  });
  if (reply.kind === 'failed') {
    if (!reply.sent) throw new CodedError('not_leader', `${leader} cannot be reached`);
    const message = `the outcome of the change is unknown: ${reply.reason}`;
    const hint = 'Check the result with: stockade nodes';
    throw new CodedError('timeout', message, { applied: 'unknown', hint });
  }
  const outcome = JSON.parse(reply.payload.toString()) as Outcome;
  if ('index' in outcome) return outcome.index;
  const { code, message, details } = outcome;
  throw new CodedError(isErrorCode(code) ? code : 'internal', message, details);
};

/** Runs a forwarded change and encodes its outcome. Never rejects, even if it is malformed. */
export const serveChange = async <Schema extends TSchema>(
  raft: Pick<Raft, 'commitIndex'>,
  schema: Schema,
  payload: Buffer,
  run: (request: Static<Schema>) => Promise<void>,
): Promise<Buffer> => {
  let outcome: Outcome;
  try {
    const request = parseMessage(schema, payload.toString());
    if (request === undefined) throw new CodedError('bad_request', 'the change is malformed');
    await run(request);
    outcome = { index: raft.commitIndex };
  } catch (error) {
    const { code, message, details } =
      error instanceof CodedError ? error : new CodedError('bad_request', String(error));
    outcome = { code, message, details: { ...details, cause: undefined } };
  }
  return Buffer.from(JSON.stringify(outcome));
};
