// Authenticates every request and checks the permissions that its route declares. This happens
// before the body is read. src/security/auth decides whether credentials are valid.

import type { FastifyRequest } from 'fastify';
import type { ErrorCode } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { type Awaitable, andThen } from '#base/io/awaitable.ts';
import type { RefusedIdentity } from '#http/client-certificates.ts';
import { type ErrorResponse, errorResponse } from '#http/error-response.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import type { Auth } from '#security/auth/auth.ts';
import { parseBearerToken } from '#security/auth/credentials.ts';
import { type Login, loginOf, type Principal } from '#security/auth/principal.ts';
import type { IssuedCertificate } from '#security/tls/deny-list.ts';
import { type Caller, type ClientConnection, checkAccess } from '#service/caller.ts';
import { loggedPath } from './audit.ts';
import { HttpError } from './errors.ts';

/** A request that failed authentication or lacked a permission. */
export interface Denial {
  readonly requestId: string;
  readonly address: string;
  readonly method: string;
  readonly path: string;
  /** Empty if the request named no user. */
  readonly user: string;
  readonly code: ErrorCode;
  /** Why a credential was rejected. The client is not told. */
  readonly reason: string | undefined;
}

export interface AuthOptions {
  readonly auth: Auth;
  /** `compat.statusCodes`: every denial has status 401, as in rqlite. */
  readonly alwaysUnauthorized: boolean;
  readonly onDenied: (denial: Denial) => void;
}

/** Repeats the check of the route's permissions, if the rights have changed. @throws CodedError */
export const recheckAccess = (request: FastifyRequest): void => {
  const { login } = request.state;
  if (login !== undefined && currentPrincipal(request, login) !== login.principal)
    checkAccess(callerOf(request), requiredPermissionsOf(request));
};

const currentPrincipal = ({ server, socket }: FastifyRequest, login: Login) =>
  server.services.certificates?.identityOf(socket).kind === 'refused' ? undefined : login.current();

/** The user of a request to a route that is not `anonymous`. */
export const principalOf = ({ state }: FastifyRequest): Principal => {
  invariant(state.login !== undefined, 'handlers must run after authentication');
  return state.login.principal;
};

/** Who sent a request, for the data service. A message of a WebSocket has its own other values. */
export const callerOf = (
  request: FastifyRequest,
  id = request.id,
  charge = request.state.charge,
  connection: ClientConnection = request.socket,
): Caller => {
  const { state, server } = request;
  const { login } = state;
  invariant(login !== undefined, 'handlers must run after authentication');
  // All statements of a pipeline may fail for one reason.
  let recordedMessage: string | undefined;
  return {
    user: state.user,
    tokenId: login.tokenId,
    serial: login.serial,
    issuance: login.issuance,
    address: state.connection.address,
    requestId: id,
    connection,
    charge,
    principal: () => currentPrincipal(request, login),
    recordDenial: ({ code, message }) => {
      if (message === recordedMessage) return;
      recordedMessage = message;
      server.services.audit.recordDenial(request, code, state.user, { detail: message });
    },
  };
};

const unauthenticated = errorResponse(
  'unauthenticated',
  'Valid credentials are needed (HTTP Basic, a token or a client certificate)',
);

const expiredCertificate = errorResponse(
  'unauthenticated',
  'The client certificate, or that of its CA, has expired; renew it',
);

const otherUser = errorResponse(
  'permission_denied',
  'A WebSocket cannot change its user; open another one',
);

const tooManyAttempts =
  'Too many logins failed from this address or for this user, or too many are in progress; wait, then try again';

const permissionsOf = ({ state }: FastifyRequest) => {
  invariant(state.config.permissions !== undefined, 'every route must declare its permissions');
  return state.config.permissions;
};

const requiredPermissionsOf = (request: FastifyRequest) =>
  request.state.config.permissionsOptional === true ? [] : permissionsOf(request);

export class Authenticator {
  readonly #options: AuthOptions;

  constructor(options: AuthOptions) {
    this.#options = options;
  }

  /** @throws HttpError for a denial, or CodedError `audit_failed` */
  check(request: FastifyRequest, authorization: string | undefined): Awaitable<void> {
    const { state, headers, socket, server } = request;
    const certificate = server.services.certificates?.identityOf(socket);
    // An invalid certificate is never treated as absent, whatever else the request carries.
    if (certificate?.kind === 'refused') {
      state.connection.isRefused = true;
      throw this.#denyCertificate(request, certificate);
    }
    // A browser presents its certificate unasked, and names an origin for every WebSocket.
    const mayBeBrowser = request.ws && headers.origin !== undefined;
    const holder = certificate?.kind === 'user' && !mayBeBrowser ? certificate : undefined;
    const login =
      authorization === undefined
        ? this.#loginWithoutHeader(request, holder)
        : (this.#options.auth.authenticateCached(authorization, state.connection.address, socket) ??
          this.#loginByHeader(request, authorization));
    return andThen(login, (known) => known && this.#admit(request, known));
  }

  #admit(request: FastifyRequest, login: Login): Awaitable<void> {
    const { state, server } = request;
    const { connections, listener, audit } = server.services;
    if (state.login !== undefined && state.user !== login.principal.name)
      throw this.#deny(request, login.principal.name, otherUser);

    state.login = login;
    state.user = login.principal.name;
    const isNewLogin = connections.recordLogin(state.connection, login);
    if (isNewLogin) listener.recordLogin(request.socket, login);
    const permissions = requiredPermissionsOf(request);
    if (!login.principal.mayAll(permissions)) {
      const missing = permissions.filter((permission) => !login.principal.may(permission));
      const message = `This user lacks the permission ${missing.join(' and ')}; an administrator can grant it`;
      throw this.#deny(request, state.user, errorResponse('permission_denied', message));
    }
    return audit.admit(request, login, isNewLogin);
  }

  async #loginByHeader(request: FastifyRequest, header: string): Promise<Login> {
    const { auth } = this.#options;
    const { connection } = request.state;
    const { connections } = request.server.services;
    connections.setStage(connection, 'login');
    const decision = await auth.authenticate(header, connection.address, request.socket);
    connections.setStage(connection, 'established');
    if (decision.kind === 'authenticated') return decision.login;
    if (decision.kind === 'rejected') {
      const token = parseBearerToken(header)?.id;
      const details = token === undefined ? {} : { token };
      throw this.#deny(request, decision.user, unauthenticated, decision.reason, details);
    }
    const response = errorResponse(
      'too_many_attempts',
      tooManyAttempts,
      undefined,
      decision.seconds,
    );
    throw this.#deny(request, decision.user, response);
  }

  /** The user of the certificate, or else `*`. Undefined if the route needs no user. */
  #loginWithoutHeader(
    request: FastifyRequest,
    certificate: (IssuedCertificate & { readonly name: string }) | undefined,
  ): Login | undefined {
    const { auth } = this.#options;
    const { address } = request.state.connection;
    if (certificate !== undefined) {
      const { name, serial, issuer, issuedMs } = certificate;
      const login = loginOf('certificate', '', () => auth.currentPrincipal(name, '', address));
      if (login === undefined) throw this.#deny(request, name, unauthenticated);
      // A certificate can date from before 1970, which the peer protocol cannot express.
      return { ...login, serial, issuance: { issuer, issuedMs: Math.max(0, issuedMs) } };
    }
    const login = auth.anonymousLogin(address);
    const permissions = permissionsOf(request);
    // An empty list means "any named user", which excludes the anonymous one.
    if (permissions.length > 0 && login?.principal.mayAll(permissions) === true) return login;
    if (request.state.config.anonymous === true) return undefined;
    throw this.#deny(request, '', unauthenticated);
  }

  #denyCertificate(request: FastifyRequest, { reason, claim }: RefusedIdentity): HttpError {
    const detail = `client certificate: ${reason}`;
    if (claim === undefined) return this.#deny(request, '', unauthenticated, detail, { detail });
    const { address } = request.state.connection;
    // As for a wrong password, only the name of an existing user is logged.
    const user = this.#options.auth.currentPrincipal(claim.name, '', address)?.name ?? '';
    return this.#deny(request, user, expiredCertificate, detail, { token: claim.serial, detail });
  }

  #deny(
    request: FastifyRequest,
    user: string,
    response: ErrorResponse,
    reason?: string,
    details: Pick<AuditEvent, 'token' | 'detail'> = {},
  ): HttpError {
    const { onDenied, alwaysUnauthorized } = this.#options;
    request.server.services.audit.recordDenial(request, response.code, user, details);
    onDenied({
      requestId: request.id,
      address: request.state.connection.address,
      method: request.method,
      path: loggedPath(request),
      user,
      code: response.code,
      reason,
    });
    return new HttpError(alwaysUnauthorized ? { ...response, status: 401 } : response);
  }
}
