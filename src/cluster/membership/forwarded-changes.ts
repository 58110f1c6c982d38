// Sends a change of the cluster record to the leader, and carries its outcome back, as JSON.

import { CodedError, type ErrorCode, type ErrorDetails, isErrorCode } from '#errors.ts';
import { isNodeName } from '#identity/names.ts';
import type { Raft } from '#raft/raft.ts';
import type { CallReply } from '#transport/transport.ts';
import type { LeadershipContext } from './leadership.ts';
import { changeTimeoutMs } from './record-changes.ts';

/** The leader's commit index after the change, or its error. */
type Outcome =
  | { readonly index: number }
  | { readonly code: ErrorCode; readonly message: string; readonly details: ErrorDetails };

const pollIntervalMs = 25;
/** Long enough to receive the leader's own timeout. */
const forwardMsMax = changeTimeoutMs + 2000;

/**
 * Asks the leader for a change, and waits until this node has seen its commit. Returns false if no
 * other node could be reached as leader; nothing has changed then.
 * @throws CodedError from the leader, or `timeout`
 */
export const forwardChange = async (
  { raft, self, transport, monotonicMs }: LeadershipContext,
  method: number,
  request: object,
): Promise<boolean> => {
  const leader = String(raft.softState.leader ?? '');
  if (!isNodeName(leader) || leader === self) return false;
  const deadlineMs = monotonicMs() + forwardMsMax;
  const reply = await new Promise<CallReply>((resolve) => {
    transport.call(leader, method, Buffer.from(JSON.stringify(request)), forwardMsMax, resolve);
  });
  const hint = 'Check the result with: stockade nodes';
  if (reply.kind === 'failed') {
    if (!reply.sent) return false;
    const message = `the outcome of the change is unknown: ${reply.reason}`;
    throw new CodedError('timeout', message, { applied: 'unknown', hint });
  }
  const outcome = JSON.parse(reply.payload.toString()) as Outcome;
  if ('code' in outcome) {
    const { code, message, details } = outcome;
    if (code === 'not_leader') return false;
    throw new CodedError(isErrorCode(code) ? code : 'internal', message, details);
  }
  do {
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
    if (raft.commitIndex >= outcome.index) return true;
  } while (monotonicMs() < deadlineMs);
  const message = 'the change is committed, but has not reached this node yet';
  throw new CodedError('timeout', message, { applied: 'yes', hint });
};

/** Runs a forwarded change and encodes its outcome. Never rejects, even if it is malformed. */
export const serveChange = async <Request>(
  raft: Pick<Raft, 'commitIndex'>,
  payload: Buffer,
  run: (request: Request) => Promise<void>,
): Promise<Buffer> => {
  let outcome: Outcome;
  try {
    await run(JSON.parse(payload.toString()) as Request);
    outcome = { index: raft.commitIndex };
  } catch (error) {
    const { code, message, details } =
      error instanceof CodedError ? error : new CodedError('bad_request', String(error));
    outcome = { code, message, details: { ...details, cause: undefined } };
  }
  return Buffer.from(JSON.stringify(outcome));
};
