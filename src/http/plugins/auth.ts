// Authenticates every request and checks the permissions that its route declares. This happens
// before the body is read. src/auth decides whether credentials are valid.

import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Auth, AuthDecision } from '#auth/auth.ts';
import { type Login, loginOf, type Principal } from '#auth/principal.ts';
import { CodedError, type ErrorCode } from '#errors.ts';
import { type ErrorResponse, errorResponse } from '#http/error-response.ts';
import { type Caller, requireAccess } from '#http/service/caller.ts';
import { invariant } from '#invariant.ts';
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
}

export interface AuthOptions {
  readonly auth: Auth;
  /** `compat.statusCodes`: every denial has status 401, as in rqlite. */
  readonly alwaysUnauthorized: boolean;
  readonly onDenied: (denial: Denial) => void;
}

type Done = (error?: Error) => void;

/** Protects every route of `app`, including those of plugins that are registered later. */
export const registerAuth = (app: FastifyInstance, options: AuthOptions): void => {
  const authenticator = new Authenticator(options);
  app.addHook('onRequest', (request, _reply, done) => authenticator.check(request, done));
  // The body, or the audit log, may have taken long.
  app.addHook('preHandler', (request, _reply, done) => {
    if (request.state.login !== undefined) checkAccess(request);
    done();
  });
};

/** The user of a request to a route that is not `anonymous`. */
export const principalOf = ({ state }: FastifyRequest): Principal => {
  invariant(state.login !== undefined, 'handlers must run after authentication');
  return state.login.principal;
};

/** Who sent a request, for the data service. */
export const callerOf = (request: FastifyRequest): Caller => {
  const { id, state, server, socket } = request;
  invariant(state.login !== undefined, 'handlers must run after authentication');
  const { tokenId, current } = state.login;
  const { certificates, audit } = server.services;
  let isDenialRecorded = false;
  return {
    user: state.user,
    tokenId,
    address: state.connection.address,
    requestId: id,
    connection: socket,
    principal: () => (certificates?.identityOf(socket).kind === 'refused' ? undefined : current()),
    recordDenial: (code) => {
      if (!isDenialRecorded) audit.recordDenial(request, code, state.user);
      isDenialRecorded = true;
    },
  };
};

/** Checks the login and the route's permissions again, for work that lasts. @throws CodedError */
export const checkAccess = (request: FastifyRequest): void => {
  const caller = callerOf(request);
  try {
    requireAccess(caller, permissionsOf(request));
  } catch (error) {
    if (error instanceof CodedError) caller.recordDenial(error.code);
    throw error;
  }
};

const unauthenticated = errorResponse(
  'unauthenticated',
  'Valid credentials are needed (HTTP Basic, a token or a client certificate)',
);

const tooManyAttempts =
  'Too many logins failed from this address or for this user, or too many are in progress; wait, then try again';

const permissionsOf = ({ state }: FastifyRequest) => {
  invariant(state.config.permissions !== undefined, 'every route must declare its permissions');
  return state.config.permissions;
};

class Authenticator {
  readonly #options: AuthOptions;

  constructor(options: AuthOptions) {
    this.#options = options;
  }

  check(request: FastifyRequest, done: Done): void {
    const header = request.headers.authorization;
    const certificate = request.server.services.certificates?.identityOf(request.socket);
    // An invalid certificate is never treated as absent, whatever else the request carries.
    if (certificate?.kind === 'refused') done(this.#deny(request, '', unauthenticated));
    else if (header !== undefined) this.#checkHeader(request, header, done);
    else if (certificate?.kind === 'user') this.#checkCertificate(request, certificate, done);
    else this.#checkAnonymous(request, done);
  }

  #checkHeader(request: FastifyRequest, header: string, done: Done): void {
    const { auth } = this.#options;
    const { connection } = request.state;
    const login = auth.authenticateCached(header, connection.address, request.socket);
    if (login !== undefined) {
      this.#authorize(request, login, done);
      return;
    }
    const { connections } = request.server.services;
    connections.setStage(connection, 'login');
    const onDecision = (decision: AuthDecision): void => {
      connections.setStage(connection, 'established');
      if (decision.kind === 'authenticated') {
        this.#authorize(request, decision.login, done);
        return;
      }
      const response =
        decision.kind === 'rejected'
          ? unauthenticated
          : errorResponse('too_many_attempts', tooManyAttempts, undefined, decision.seconds);
      done(this.#deny(request, decision.user, response));
    };
    auth.authenticate(header, connection.address, onDecision, request.socket);
  }

  #checkCertificate(
    request: FastifyRequest,
    { name, serial }: { readonly name: string; readonly serial: string },
    done: Done,
  ): void {
    const { address } = request.state.connection;
    const current = () => this.#options.auth.currentPrincipal(name, '', address);
    const login = loginOf('certificate', '', current);
    if (login === undefined) done(this.#deny(request, name, unauthenticated));
    else this.#authorize(request, { ...login, serial }, done);
  }

  #checkAnonymous(request: FastifyRequest, done: Done): void {
    const login = this.#options.auth.anonymousLogin(request.state.connection.address);
    const permissions = permissionsOf(request);
    // An empty list means "any named user", which excludes the anonymous one.
    if (permissions.length > 0 && login?.principal.mayAll(permissions) === true) {
      this.#authorize(request, login, done);
    } else if (request.state.config.anonymous === true) done();
    else done(this.#deny(request, '', unauthenticated));
  }

  #authorize(request: FastifyRequest, login: Login, done: Done): void {
    const { state } = request;
    const { connections, audit } = request.server.services;
    state.login = login;
    state.user = login.principal.name;
    const isNewLogin = connections.recordLogin(state.connection, login);
    const permissions = permissionsOf(request);
    if (login.principal.mayAll(permissions)) {
      audit.admit(request, login, isNewLogin, done);
      return;
    }
    const message = `This user lacks the permission ${permissions.join(' and ')}; an administrator can grant it`;
    done(this.#deny(request, state.user, errorResponse('permission_denied', message)));
  }

  #deny(request: FastifyRequest, user: string, response: ErrorResponse): HttpError {
    const { onDenied, alwaysUnauthorized } = this.#options;
    request.server.services.audit.recordDenial(request, response.code, user);
    onDenied({
      requestId: request.id,
      address: request.state.connection.address,
      method: request.method,
      path: loggedPath(request),
      user,
      code: response.code,
    });
    return new HttpError(alwaysUnauthorized ? { ...response, status: 401 } : response);
  }
}
