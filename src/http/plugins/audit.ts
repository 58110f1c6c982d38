// Writes logins, denials and administrative requests to the audit log. Writes to the database are
// not audited here: the Raft log holds each of them with its user, credential and address.

import type { FastifyRequest } from 'fastify';
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { sourceOf } from '#base/io/addresses.ts';
import type { Awaitable } from '#base/io/awaitable.ts';
import type { Connection } from '#http/connections/connection-table.ts';
import { type AuditEvent, EventAggregator } from '#security/audit/audit-event.ts';
import { credentialIdOf, isAudited, type Login } from '#security/auth/principal.ts';

export interface AuditOptions {
  /** Resolves to whether the event is durable. Never rejects. */
  readonly record: (event: AuditEvent) => Promise<boolean>;
  /** `audit.onFailure`: refuse a request that cannot be recorded, instead of serving it anyway. */
  readonly refuse: boolean;
}

const flushIntervalMs = 1000;
const pathCharactersMax = 200;
const subjectCharactersMax = 100;

/** The path for logs. An unauthenticated client does not get to choose any of the text. */
export const loggedPath = ({ state }: FastifyRequest): string =>
  state.login === undefined ? (state.route ?? '') : state.path.slice(0, pathCharactersMax);

export class RequestAudit {
  readonly #options: AuditOptions;
  readonly #aggregator: EventAggregator;
  readonly #timer: NodeJS.Timeout;
  /** Connections whose login could not be recorded yet. */
  readonly #unrecorded = new WeakSet<Connection>();
  #failing = false;

  constructor(options: AuditOptions, nowMs: () => number) {
    this.#options = options;
    this.#aggregator = new EventAggregator(nowMs, (event) => void this.#record(event));
    this.#timer = setInterval(() => this.#aggregator.flush(), flushIntervalMs).unref();
  }

  /**
   * Records a denial. Repeated denials are summarized.
   *
   * @param details the ID of a token that was rejected, or what a rule forbids
   */
  recordDenial(
    request: FastifyRequest,
    code: ErrorCode,
    user: string,
    details: Pick<AuditEvent, 'token' | 'detail'> = {},
  ): void {
    const { login, route, connection } = request.state;
    if (request.state.audited === 'nothing') request.state.audited = 'denial';
    // A rate-limited client tries other names, so only its address identifies it.
    const userKey = code === 'too_many_attempts' ? '' : user;
    // A denied query must not hide a denied backup.
    const actionKey = code === 'permission_denied' ? `${request.method} ${route}` : '';
    const cause = { ...tokenOf(login), ...details };
    const key = [code, actionKey, userKey, sourceOf(connection.address), cause.token, cause.detail];
    this.#aggregator.add(key.join(' '), {
      event: 'denied',
      requestId: request.id,
      ...(user === '' ? {} : { user }),
      ...(login === undefined ? {} : { by: describeCredential(login) }),
      address: connection.address,
      action: describeAction(request),
      code,
      ...cause,
    });
  }

  /**
   * Records an authorized request. Resolves when everything that must precede it is durable.
   *
   * @throws CodedError `audit_failed`
   */
  admit(request: FastifyRequest, login: Login, isNewLogin: boolean): Awaitable<void> {
    const { connection, config } = request.state;
    const isRefusing = this.#failing && this.#options.refuse;
    if (isRefusing && isNewLogin) this.#unrecorded.add(connection);
    // An unrecorded login may not change anything. Retrying also detects that the log recovered.
    if (isRefusing && config.mutates === true && this.#unrecorded.has(connection)) {
      return this.#record(loginEvent(request, login)).then((isDurable) => {
        if (!isDurable) throw auditFailed();
        this.#unrecorded.delete(connection);
        return this.admit(request, login, false);
      });
    }
    if (isNewLogin) {
      const event = loginEvent(request, login);
      this.#aggregator.add(`login ${event.user} ${event.by} ${event.address}`, event);
    }
    return isAdministration(request) ? this.#recordAdministration(request, login) : undefined;
  }

  async #recordAdministration(request: FastifyRequest, login: Login): Promise<void> {
    request.state.audited = 'administration';
    const action = describeAction(request);
    const durable = await this.#record({
      ...loginEvent(request, login),
      event: 'administration',
      action,
    });
    if (!durable && this.#options.refuse) throw auditFailed();
  }

  /** Records the outcome of an administrative request, or a denial that came after `admit`. */
  recordOutcome(request: FastifyRequest, status: number): void {
    const { audited, errorCode, user, login, subject } = request.state;
    if (audited === 'administration') {
      void this.#record({
        event: 'administered',
        requestId: request.id,
        user,
        action: describeAction(request),
        status,
        ...(errorCode === undefined ? {} : { code: errorCode }),
        ...(subject === '' ? {} : { detail: subject.slice(0, subjectCharactersMax) }),
        ...tokenOf(login),
      });
    } else if (status === 403 && audited === 'nothing') {
      this.recordDenial(request, errorCode ?? 'permission_denied', user);
    }
  }

  close(): void {
    clearInterval(this.#timer);
    this.#aggregator.flush(true);
  }

  async #record(event: AuditEvent): Promise<boolean> {
    const durable = await this.#options.record(event);
    this.#failing = !durable;
    return durable;
  }
}

const isAdministration = ({ state: { config } }: FastifyRequest): boolean =>
  config.permissions?.some((name) => isAudited(name, config.mutates === true)) === true;

const describeAction = (request: FastifyRequest): string =>
  `${request.method} ${loggedPath(request)}`;

const describeCredential = (login: Login): string =>
  [login.by, credentialIdOf(login), login.subject].filter(Boolean).join(' ');

const tokenOf = (login: Login | undefined): Pick<AuditEvent, 'token'> => {
  const token = login === undefined ? '' : credentialIdOf(login);
  return token === '' ? {} : { token };
};

const loginEvent = ({ id, state }: FastifyRequest, login: Login): AuditEvent => ({
  event: 'login',
  requestId: id,
  user: login.principal.name,
  by: describeCredential(login),
  address: state.connection.address,
  ...tokenOf(login),
});

const auditFailed = (): CodedError =>
  new CodedError('audit_failed', 'The audit log cannot be written, so the request was refused', {
    hint: "See the node's log and the setting audit.onFailure.",
  });
