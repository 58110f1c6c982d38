// On whose behalf work is done. Rights are never copied from a login: they are looked up at each
// step, so that work ends with the credential, the address rule or the permission that allowed it.

import { CodedError } from '#base/errors.ts';
import type { Issuance } from '#protocol/forward.ts';
import type { Permission, Principal } from '#security/auth/principal.ts';
import type { Charge } from './memory-account.ts';

/** The client's connection. A socket satisfies this interface. */
export interface ClientConnection {
  readonly readable: boolean;
  readonly timeout?: number | undefined;
  setTimeout(ms: number): unknown;
}

/** One request of a client, which may have many steps. */
export interface Caller {
  readonly user: string;
  /** Empty unless the user presented a token. */
  readonly tokenId: string;
  /** Of the client certificate with which the user logged in. */
  readonly serial?: string | undefined;
  readonly issuance?: Issuance | undefined;
  /** The client's IP address. */
  readonly address: string;
  readonly requestId: string;
  /** The user's rights at this moment; undefined once the credential is no longer accepted. */
  readonly principal: () => Principal | undefined;
  /** Writes a denial to the audit log. */
  readonly recordDenial: (error: Pick<CodedError, 'code' | 'message'>) => void;
  /** Absent if the work does not depend on the client waiting for it. */
  readonly connection?: ClientConnection;
  /** Absent if the memory of the work is bounded otherwise, as that of the write queue is. */
  readonly charge?: Charge;
  /** Another node authenticated the user, and retries the request if that is safe. */
  readonly isForwarded?: boolean;
  /** Of a batch of queued writes: those whose clients already have a response with status 200. */
  readonly acknowledgedWrites?: number;
  /** Set when a step has committed a write, which then stays whatever happens to later ones. */
  hasCommitted?: boolean;
  /** Set when a step is killed, so that no further step runs. */
  killedBy?: CodedError;
}

/**
 * The caller's current rights, if they include all of `permissions`.
 *
 * @throws CodedError `unauthenticated`, `permission_denied`
 */
export const requireAccess = (caller: Caller, permissions: readonly Permission[]): Principal => {
  const principal = caller.principal();
  if (principal === undefined) {
    // The client's own node accepts the credential, so asking for another would not help.
    throw caller.isForwarded === true
      ? denied('The leader does not accept this user, its credential or its address')
      : new CodedError('unauthenticated', 'The credential has expired or was revoked');
  }
  for (const permission of permissions) requirePermission(principal, permission);
  return principal;
};

/** {@link requireAccess} for work outside the data service, which must record its own denial. */
export const checkAccess = (caller: Caller, permissions: readonly Permission[]): void => {
  try {
    requireAccess(caller, permissions);
  } catch (error) {
    if (error instanceof CodedError) caller.recordDenial(error);
    throw error;
  }
};

/** @throws CodedError `permission_denied` */
export const requirePermission = (principal: Principal, permission: Permission): void => {
  if (!principal.may(permission))
    throw denied(`This user lacks the permission ${permission}; an administrator can grant it`);
};

export const denied = (message: string): CodedError => new CodedError('permission_denied', message);

/** Whether the authorizer or the user's rights have refused SQL, so that none of it has run. */
export const isUnauthorizedSql = (code: string): boolean =>
  code === 'statement_refused' || code === 'permission_denied';

/** Whether an error belongs in the audit log. */
export const isDenial = (code: string): boolean =>
  code === 'permission_denied' || code === 'unauthenticated';
