// Both ends of forwarding. The node that has the client authenticates it. The leader runs the
// request through its own data service, with its own record of the user and the token.

import type { Auth } from '#auth/auth.ts';
import { CodedError, isErrorCode } from '#errors.ts';
import type { Backend } from '#http/backend.ts';
import { errorResponseFrom, renderErrorBody } from '#http/error-response.ts';
import { payloadBytesMax } from '#limits.ts';
import { decodeForwardRequest, encodeForwardReply, type Level } from '#protocol/forward.ts';
import type { Caller } from './caller.ts';
import {
  accepted,
  type DataRequestOptions,
  type DataResult,
  Redirect,
  requestDefaults,
  resultOf,
} from './data-request.ts';
import type { RunningRequest } from './running-requests.ts';

/** Has the leader serve a request. @throws CodedError, such as the leader's own; Redirect */
export const forward = async (
  backend: Backend,
  running: RunningRequest,
  level: Level,
): Promise<DataResult> => {
  const { request, caller } = running;
  const { leader } = backend.view;
  if (caller.isForwarded === true)
    throw new CodedError('not_leader', 'This node is not the leader');
  if (leader === undefined) throw new CodedError('no_leader', 'leader not found');
  if (request.redirect) throw new Redirect(leader.apiUrl);
  running.enter('forwarded');
  const isQuery = request.kind === 'query';
  const waitMs = (isQuery ? undefined : request.forwardedWriteMs) ?? request.timeoutMs;
  const reply = await backend.forward({
    ...request,
    level,
    user: caller.user,
    tokenId: caller.tokenId,
    requestId: caller.requestId,
    clientAddress: caller.address,
    timeoutMs: Math.max(1, Math.ceil(waitMs - running.elapsedMs)),
    linearizableTimeoutMs: Math.ceil(request.linearizableTimeoutMs),
    dbTimeoutMs: Math.ceil(request.dbTimeoutMs ?? 0),
  });
  const { status, json, error, raftIndex, servedBy, warning } = accepted(reply);
  if (status !== 200) throw errorFromLeader(json);
  // Rows go only to a caller who may still read them.
  if (isQuery) running.enter('forwarded');
  return { json, error, raftIndex, servedBy, warning };
};

/** Anything unclear in the leader's error body counts as an unknown outcome. */
const errorFromLeader = (json: Uint8Array): CodedError => {
  try {
    const { code, error, applied } = JSON.parse(Buffer.from(json).toString());
    const isKnown = applied === 'no' || applied === 'yes';
    if (isErrorCode(code))
      return new CodedError(code, String(error), { applied: isKnown ? applied : 'unknown' });
  } catch {
    // Reported below.
  }
  return new CodedError('internal', "The leader's response is malformed", { applied: 'unknown' });
};

export interface ForwardedOptions {
  readonly auth: Pick<Auth, 'currentPrincipal'>;
  readonly data: { run(caller: Caller, request: DataRequestOptions): Promise<DataResult> };
  /** host:port of this node's peer port. */
  readonly peerAddress: string;
  readonly nowMs: () => number;
}

/** Serves an encoded ForwardRequest, and returns an encoded ForwardReply. Never rejects. */
export const serveForwarded = async (
  { auth, data, peerAddress, nowMs }: ForwardedOptions,
  bytes: Uint8Array,
): Promise<Uint8Array> => {
  const startedMs = nowMs();
  let requestId = '';
  try {
    const request = decodeForwardRequest(bytes);
    const { user, tokenId, clientAddress: address } = request;
    requestId = request.requestId;
    const caller: Caller = {
      user,
      tokenId,
      address,
      requestId,
      principal: () => auth.currentPrincipal(user, tokenId, address),
      // The forwarding node records it, together with the credential.
      recordDenial: () => undefined,
      isForwarded: true,
    };
    const result = await data.run(caller, {
      ...request,
      linearizableTimeoutMs: request.linearizableTimeoutMs || requestDefaults.linearizableTimeoutMs,
      dbTimeoutMs: request.dbTimeoutMs || undefined,
    });
    if (result.json.length > payloadBytesMax) {
      const applied = request.kind !== 'query' && result.raftIndex > 0 ? 'yes' : 'no';
      throw new CodedError('result_too_large', tooLargeMessage, { applied });
    }
    const microseconds = Math.round((nowMs() - startedMs) * 1000);
    return encodeForwardReply({ ...result, status: 200, servedBy: peerAddress, microseconds });
  } catch (error) {
    const { applied = error instanceof CodedError ? 'no' : 'unknown', ...response } =
      errorResponseFrom(error);
    const json = renderErrorBody({ ...response, applied }, requestId);
    return encodeForwardReply({ ...resultOf(json), status: response.status, microseconds: 0 });
  }
};

const tooLargeMessage = `A result of more than ${payloadBytesMax} bytes cannot be forwarded; send the request to the leader, or add ?redirect`;
