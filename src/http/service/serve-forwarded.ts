// The leader's side of forwarding. The forwarding node authenticates the user; the leader checks
// permissions against its own auth file.

import type { Auth } from '#auth/auth.ts';
import type { Permission } from '#auth/principal.ts';
import {
  type ErrorResponse,
  errorResponse,
  errorResponseFrom,
  renderErrorBody,
  withApplied,
} from '#http/error-response.ts';
import { payloadBytesMax } from '#limits.ts';
import {
  decodeForwardRequest,
  encodeForwardReply,
  type ForwardReply,
  type ForwardRequest,
} from '#protocol/forward.ts';
import { type DataReply, withRetryHint } from './data-request.ts';
import type { DataService } from './data-service.ts';

export interface ForwardedOptions {
  readonly auth: Auth;
  readonly data: DataService;
  /** host:port of this node's peer port. */
  readonly peerAddress: string;
  readonly nowMs: () => number;
}

/** The default wait of a forwarded linearizable read for the state machine. */
const linearizableTimeoutMs = 10_000;

/** Serves an encoded ForwardRequest; `done` gets an encoded ForwardReply, once. */
export const serveForwarded = (
  options: ForwardedOptions,
  bytes: Buffer,
  done: (reply: Uint8Array) => void,
): void => {
  const startedMs = options.nowMs();
  let request: ForwardRequest;
  try {
    request = decodeForwardRequest(bytes);
  } catch (error) {
    done(errorReply({ ...errorResponseFrom(error), applied: 'no' }, ''));
    return;
  }
  const { requestId } = request;
  const principal = options.auth.principal(request.user);
  if (principal?.mayAll(requiredPermissions[request.kind]) !== true) {
    done(errorReply(permissionDenied(request.kind), requestId));
    return;
  }
  // The forwarding node reports the address. The allowed ranges come from this node.
  if (!principal.allowsAddress(request.clientAddress)) {
    done(errorReply(addressDenied, requestId));
    return;
  }
  options.data.run(
    {
      ...request,
      tables: principal.tables,
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: request.linearizableTimeoutMs || linearizableTimeoutMs,
      dbTimeoutMs: request.dbTimeoutMs || undefined,
      redirect: false,
      forwarded: true,
    },
    (reply) => {
      const microseconds = Math.round((options.nowMs() - startedMs) * 1000);
      const mayWrite = request.kind !== 'query';
      const replyWithHint = withRetryHint(reply, request);
      done(forwardReply(replyWithHint, { requestId, mayWrite, microseconds }, options.peerAddress));
    },
  );
};

const transactionPermissions: readonly Permission[] = ['transaction', 'query', 'execute'];

const requiredPermissions: Readonly<Record<ForwardRequest['kind'], readonly Permission[]>> = {
  execute: ['execute'],
  query: ['query'],
  request: ['query', 'execute'],
  load: ['load'],
  'load-step': ['load'],
  'transaction-open': transactionPermissions,
  'transaction-run': transactionPermissions,
  'transaction-commit': transactionPermissions,
  'transaction-rollback': transactionPermissions,
  describe: ['query'],
  'stream-save': ['query'],
  'stream-resume': ['query'],
};

const addressDenied = errorResponse(
  'permission_denied',
  "The leader's auth file does not allow this user from this address",
  'no',
);

const permissionDenied = (kind: ForwardRequest['kind']): ErrorResponse =>
  errorResponse(
    'permission_denied',
    `The leader's auth file does not give this user the permission ${requiredPermissions[kind].join(' and ')}`,
    'no',
  );

const tooLargeMessage = `A result of more than ${payloadBytesMax} bytes cannot be forwarded; send the request to the leader, or add ?redirect`;

const forwardReply = (
  reply: DataReply,
  context: {
    readonly requestId: string;
    readonly mayWrite: boolean;
    readonly microseconds: number;
  },
  servedBy: string,
): Uint8Array => {
  const { requestId, mayWrite, microseconds } = context;
  switch (reply.kind) {
    case 'results': {
      const { json, error, raftIndex, warning } = reply;
      if (json.length > payloadBytesMax) {
        const applied = mayWrite && raftIndex > 0 ? 'yes' : undefined;
        return errorReply(errorResponse('result_too_large', tooLargeMessage, applied), requestId);
      }
      const results = { json, error, raftIndex, warning };
      return encodeForwardReply({ status: 200, ...results, servedBy, microseconds });
    }
    case 'error':
      return errorReply(withApplied(reply.response, mayWrite), requestId);
    case 'redirect':
    case 'relayed':
      // A forwarded request is never forwarded or redirected again.
      return errorReply(
        errorResponse('not_leader', 'This node is not the leader', 'no'),
        requestId,
      );
  }
};

const errorReply = (response: ErrorResponse, requestId: string): Uint8Array => {
  const reply: ForwardReply = {
    status: response.status,
    json: renderErrorBody(response, requestId),
    error: '',
    raftIndex: 0,
    servedBy: '',
    microseconds: 0,
    warning: '',
  };
  return encodeForwardReply(reply);
};
