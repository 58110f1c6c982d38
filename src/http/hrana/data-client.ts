// Sends the statements of one Hrana request to the data service, under its user's name. From there
// on they take the same path as those of /db/request, including forwarding to the leader.
import type { FastifyRequest } from 'fastify';
import type { Permission, Principal } from '#auth/principal.ts';
import type { Applied, ErrorCode } from '#errors.ts';
import type { MemoryBudget } from '#http/memory-budget.ts';
import { principalOf } from '#http/plugins/auth.ts';
import type { DataReply } from '#http/service/data-request.ts';
import { invariant } from '#invariant.ts';
import type { Value } from '#protocol/command.ts';
import type { ForwardKind } from '#protocol/forward.ts';
import { renderBits } from '#protocol/outcome.ts';
import { refused, type WriteRefusal } from '#protocol/write-request.ts';
import { Failure } from './messages.ts';

export interface Call {
  readonly kind: ForwardKind;
  readonly statements?: readonly { readonly text: string; readonly args: readonly Value[] }[];
  readonly atomic?: boolean;
  readonly foreignKeys?: boolean;
  readonly transactionId?: string;
}

/** `error` concerns the request as a whole, and is usually empty. */
export type CallReply =
  | { readonly kind: 'results'; readonly json: string; readonly error: string }
  | WriteRefusal;

const libsqlCodes: Partial<Record<ErrorCode, string>> = {
  statement_refused: 'SQLITE_AUTH',
  permission_denied: 'SQLITE_AUTH',
  queue_full: 'SQLITE_BUSY',
  database_locked: 'SQLITE_BUSY',
  disk_full: 'SQLITE_FULL',
  killed: 'SQLITE_INTERRUPT',
  result_too_large: 'RESPONSE_TOO_LARGE',
  transaction_ended: 'TRANSACTION_CLOSED',
};

/** Uses libSQL's code where there is one, and otherwise Stockade's in upper case. */
export const failureOf = ({ code, message, applied }: WriteRefusal): Failure =>
  new Failure(
    libsqlCodes[code] ?? code.toUpperCase(),
    applied === 'yes' ? `${message}; the write was applied` : message,
  );

const render = renderBits.wanted | renderBits.rows | renderBits.hrana;

/** A result without rows is shorter. It is never withheld, because it may acknowledge a write. */
const smallResultLength = 256;

/** Lives as long as one HTTP request. */
export class DataClient {
  readonly #request: FastifyRequest;
  readonly #budget: MemoryBudget;
  #reservedBytes = 0;

  /** `budget` is shared by all requests, for the results that they have collected so far. */
  constructor(request: FastifyRequest, budget: MemoryBudget) {
    this.#request = request;
    this.#budget = budget;
  }

  /** The client has disconnected, or its credentials were revoked. */
  get isDisconnected(): boolean {
    return this.#request.socket.destroyed;
  }

  /** The client has closed its side, as the kernel does when a process exits. */
  get isHalfClosed(): boolean {
    return !this.#request.socket.readable;
  }

  /** Returns the error if the user, or its token, lacks one of the permissions. */
  check(...permissions: readonly Permission[]): Failure | undefined {
    const login = principalOf(this.#request);
    const missing = permissions.find((name) => !login.may(name) || !this.#user.may(name));
    if (missing === undefined) return undefined;
    return this.#deny(`This user lacks the permission ${missing}; an administrator can grant it`);
  }

  /** Without foreign keys, a write could break the constraints of tables that the rules protect. */
  checkForeignKeysOff(): Failure | undefined {
    if (this.#user.tables === undefined) return undefined;
    return this.#deny('A user with table rules may not turn foreign keys off');
  }

  /** Reserves memory for a result until `close`. False if there is not enough. */
  reserve({ length }: string): boolean {
    if (length < smallResultLength) return true;
    const { state, server } = this.#request;
    if (!this.#budget.fits(state.user, length)) return false;
    if (!server.services.unsentResponses.fits(state.user, this.#reservedBytes + length))
      return false;
    this.#budget.reserve(state.user, length);
    this.#reservedBytes += length;
    return true;
  }

  close(): void {
    this.#budget.release(this.#request.state.user, this.#reservedBytes);
    this.#reservedBytes = 0;
  }

  /** The caller has checked the permissions that the call needs. */
  send(call: Call): Promise<CallReply> {
    const { id, state, server, socket } = this.#request;
    const { parameters } = state;
    const texts = new Map<string, number>();
    const statements = (call.statements ?? []).map(({ text, args }) => {
      const textIndex = texts.get(text) ?? texts.size;
      texts.set(text, textIndex);
      return { text: textIndex, positional: args, named: [] };
    });
    return new Promise((resolve) => {
      server.services.data.run(
        {
          kind: call.kind,
          user: state.user,
          requestId: id,
          clientAddress: state.connection.address,
          texts: [...texts.keys()],
          statements,
          idempotencyKey: '',
          tables: this.#user.tables,
          transaction: call.atomic ?? false,
          render,
          level: 'weak',
          freshnessMs: 0,
          freshnessStrict: false,
          linearizableTimeoutMs: parameters.linearizableTimeoutMs,
          timeoutMs: parameters.timeoutMs,
          forwardedWriteMs: parameters.forwardedWriteMs,
          dbTimeoutMs: undefined,
          redirect: false,
          forwarded: false,
          client: socket,
          transactionId: call.transactionId ?? '',
          foreignKeys: call.foreignKeys,
          doubleQuotedStrings: false,
        },
        (dataReply) => {
          const reply = callReplyFrom(dataReply);
          if (reply.kind === 'refused' && reply.code === 'permission_denied') this.#auditDenial();
          resolve(reply);
        },
      );
    });
  }

  /** A pipeline can run for hours, so each statement gets the user's current rules. */
  get #user(): Principal {
    const { server, state } = this.#request;
    return server.services.auth.principal(state.user) ?? principalOf(this.#request);
  }

  #deny(message: string): Failure {
    this.#auditDenial();
    return failureOf(refused('permission_denied', message));
  }

  /** The response has status 200, so the audit plugin would not notice. */
  #auditDenial(): void {
    const { server, state } = this.#request;
    if (state.audited === 'denial') return;
    server.services.audit.recordDenial(this.#request, 'permission_denied', state.user);
  }
}

interface ErrorBody {
  readonly code: ErrorCode;
  readonly error: string;
  readonly applied?: Applied;
}

const callReplyFrom = (reply: DataReply): CallReply => {
  invariant(reply.kind !== 'redirect', 'Hrana requests are forwarded, not redirected');
  if (reply.kind === 'error') {
    const { code, message, applied = 'no' } = reply.response;
    return { kind: 'refused', code, message, applied };
  }
  const json = Buffer.from(reply.json.buffer, reply.json.byteOffset, reply.json.length).toString();
  if (reply.kind === 'results') return { kind: 'results', json, error: reply.error };
  try {
    const { code, error: message, applied = 'no' } = JSON.parse(json) as ErrorBody;
    return { kind: 'refused', code, message, applied };
  } catch {
    return { ...refused('internal', "The leader's response is malformed"), applied: 'unknown' };
  }
};
