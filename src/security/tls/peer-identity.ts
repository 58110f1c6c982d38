// Identifies the remote end of a TLS connection from its certificate: a node, a joining node or an
// API user. Call these functions after the handshake and before using application data. Membership
// and the deny-list are checked separately.

import type { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type { UserField } from '#base/identity/certificate-uri.ts';
import { type ClusterId, isUserName, type NodeName, type UserName } from '#base/identity/names.ts';
import {
  certificateIdentityOf,
  isStillTrusted,
  keyPinOf,
  leafRefusal,
  notAfterMsOf,
  purpose,
  type Refused,
  refusedFor,
} from './certificate.ts';
import {
  type CertificateId,
  certificateIdOf,
  type IssuedCertificate,
  issuedMsOf,
} from './deny-list.ts';
import { certificateBlocksIn } from './pem.ts';
import {
  clientCertificateBytes,
  verifiedCertificate,
  verifiedChain,
} from './presented-certificates.ts';
import { type introductionAlpn, joinAlpn, peerAlpn } from './tls-options.ts';
import {
  type CertificateClaim,
  unverifiedClaimOf,
  unverifiedKeyPinOf,
} from './unverified-certificate.ts';

export interface HandshakeDetails {
  /** The chain leads to our peer CA and is within its dates. */
  readonly authorized: boolean;
  readonly alpnProtocol: string | false | null;
  readonly sessionReused: boolean;
}

/** The expected peer. The accepting side does not know the name in advance. */
export interface ExpectedPeer {
  readonly cluster: ClusterId;
  readonly name: NodeName | undefined;
  /** Defaults to `peerAlpn`. */
  readonly protocol?: typeof peerAlpn | typeof introductionAlpn;
}

/** A node of this cluster, authenticated by its certificate. */
export interface AuthenticatedNode extends CertificateId {
  readonly kind: 'node';
  readonly name: NodeName;
  /** SHA-256 of the public key (SPKI), hexadecimal. */
  readonly keyPin: string;
  /** End of the certificate's validity, milliseconds since 1970. */
  readonly notAfterMs: number;
  /** The node's certificate, followed by its issuers. */
  readonly chain: readonly X509Certificate[];
  /**
   * The CA file (PEM) that verified the handshake, if this node accepted the connection. On that
   * side `chain` can lack the issuers, so by itself it would make a peer with an intermediate CA
   * look untrusted.
   */
  readonly verifiedBy?: string;
}

/** Whether the CA file `ca` (PEM) trusts a node, whose handshake may have used an earlier file. */
export const isNodeTrusted = ({ chain, verifiedBy }: AuthenticatedNode, ca: string): boolean => {
  const originalCas = certificateBlocksIn(verifiedBy ?? '');
  const hasAllOriginalCas = originalCas.length > 0 && originalCas.every((one) => ca.includes(one));
  return hasAllOriginalCas || isStillTrusted(chain, ca);
};

/** Returns the node that a chain's first certificate identifies, or the reason for rejecting it. */
export const peerIdentityOf = (
  chain: readonly X509Certificate[],
  handshake: HandshakeDetails,
  expected: ExpectedPeer,
): AuthenticatedNode | Refused => {
  if (!handshake.authorized) return refusedFor('not_authorized');
  if (handshake.sessionReused) return refusedFor('session_reused');
  // Node accepts clients that offer no ALPN protocol, so HTTP clients must be rejected here.
  if (handshake.alpnProtocol !== (expected.protocol ?? peerAlpn))
    return refusedFor('wrong_protocol');
  const [certificate] = chain;
  if (certificate === undefined) return refusedFor('no_certificate');
  const identity = certificateIdentityOf(certificate, [purpose.serverAuth, purpose.clientAuth]);
  if (identity.kind === 'refused') return identity;
  if (identity.cluster !== expected.cluster) return refusedFor('other_cluster');
  if (identity.kind !== 'node') return refusedFor('other_kind');
  if (expected.name !== undefined && identity.name !== expected.name) {
    return refusedFor('other_name');
  }
  return {
    kind: 'node',
    name: identity.name,
    keyPin: keyPinOf(certificate),
    ...certificateIdOf(certificate),
    notAfterMs: notAfterMsOf(certificate),
    chain,
  };
};

/** Identifies the node on a socket. */
export const identifyPeer = (
  socket: TLSSocket,
  expected: ExpectedPeer,
): AuthenticatedNode | Refused =>
  peerIdentityOf(
    verifiedChain(socket),
    {
      authorized: socket.authorized,
      alpnProtocol: socket.alpnProtocol,
      sessionReused: socket.isSessionReused(),
    },
    expected,
  );

/** The node that serves a join request. */
export interface JoinServer {
  readonly kind: 'node';
  readonly name: NodeName;
}

/** A client of the join listener. Its first connection presents no key. */
export type JoiningPeer =
  { readonly kind: 'anonymous' } | { readonly kind: 'key'; readonly keyPin: string };

const isJoin = (socket: TLSSocket): boolean =>
  socket.alpnProtocol === joinAlpn && !socket.isSessionReused();

/** Identifies the server on a joining node's second connection, once the CA is known. */
export const identifyJoinServer = (socket: TLSSocket, cluster: ClusterId): JoinServer | Refused => {
  if (!socket.authorized) return refusedFor('not_authorized');
  if (!isJoin(socket)) return refusedFor('wrong_protocol');
  const certificate = verifiedCertificate(socket);
  if (certificate === undefined) return refusedFor('no_certificate');
  const identity = certificateIdentityOf(certificate, [purpose.serverAuth, purpose.clientAuth]);
  if (identity.kind === 'refused') return identity;
  if (identity.cluster !== cluster) return refusedFor('other_cluster');
  return identity.kind === 'node'
    ? { kind: 'node', name: identity.name }
    : refusedFor('other_kind');
};

/** Identifies a joining node. Its self-signed certificate proves only possession of the key. */
export const identifyJoiningPeer = (socket: TLSSocket): JoiningPeer | Refused => {
  if (!isJoin(socket)) return refusedFor('wrong_protocol');
  const certificate = clientCertificateBytes(socket);
  if (certificate === undefined) return { kind: 'anonymous' };
  const keyPin = unverifiedKeyPinOf(certificate);
  return keyPin === undefined ? refusedFor('malformed') : { kind: 'key', keyPin };
};

/** A user of this cluster, authenticated by a certificate from the client CA. */
export interface CertificateUser extends IssuedCertificate {
  readonly kind: 'user';
  readonly name: UserName;
  /** Expiry in milliseconds since 1970. It applies to open connections, with no grace period. */
  readonly notAfterMs: number;
}

/** A valid certificate from the client CA that names no user. Other credentials must follow. */
interface UnnamedCertificate extends IssuedCertificate {
  readonly kind: 'unnamed';
  readonly notAfterMs: number;
}

/** It or one of its CAs has expired. OpenSSL reports only one fault, so it may also be forged. */
interface ExpiredCertificate {
  readonly kind: 'refused';
  readonly reason: 'expired';
  readonly claim: CertificateClaim;
}

/** What the certificate of an API client proves. With `none`, the client presented none. */
export type ClientCertificate =
  CertificateUser | UnnamedCertificate | { readonly kind: 'none' } | Refused | ExpiredCertificate;

/**
 * Deliberately looser than a valid URI. A malformed claim to a Stockade identity must be refused,
 * and would otherwise pass as a certificate of another PKI, which names its user in another field.
 */
const stockadeUri = /URI:"?spiffe:\/\/[0-9a-f]{32}\//i;

/** The common name, or the first DNS name or email address. Empty if there is none. */
const fieldOf = (certificate: X509Certificate, field: UserField): string => {
  if (field === 'cn') {
    // Several common names arrive as an array, and identify no user.
    const name: unknown = certificate.toLegacyObject().subject?.CN;
    return typeof name === 'string' ? name : '';
  }
  const prefix = field === 'dns' ? 'DNS:' : 'email:';
  // Node escapes commas inside a name, so one name cannot pose as two.
  const names = (certificate.subjectAltName ?? '').split(', ');
  return names.find((name) => name.startsWith(prefix))?.slice(prefix.length) ?? '';
};

const validityOf = (certificate: X509Certificate) => ({
  ...certificateIdOf(certificate),
  issuedMs: issuedMsOf(certificate),
  notAfterMs: notAfterMsOf(certificate),
});

const externalIdentityOf = (
  certificate: X509Certificate,
  field: UserField | undefined,
): ClientCertificate => {
  // Without the extension, a certificate is valid for every purpose (RFC 5280, 4.2.1.12).
  const purposes = certificate.keyUsage === undefined ? [] : [purpose.clientAuth];
  const refusal = leafRefusal(certificate, purposes);
  if (refusal !== undefined) return refusal;
  const name = field === undefined ? '' : fieldOf(certificate, field);
  const validity = validityOf(certificate);
  return isUserName(name) ? { kind: 'user', name, ...validity } : { kind: 'unnamed', ...validity };
};

/**
 * Returns the user that a client certificate identifies. A missing certificate is not an error,
 * since other credentials may follow. An invalid one is reported so that it can be audited.
 * @param certificate for a login it must come from `verifiedCertificate`: its chain is not checked
 * @param field `http.certificateUser`: where a certificate without a Stockade URI names its user
 */
export const userIdentityOf = (
  certificate: X509Certificate | undefined,
  handshake: { readonly sessionReused: boolean },
  cluster: ClusterId,
  field?: UserField,
): ClientCertificate => {
  if (handshake.sessionReused) return refusedFor('session_reused');
  if (certificate === undefined) return { kind: 'none' };
  if (!stockadeUri.test(certificate.subjectAltName ?? '')) {
    return externalIdentityOf(certificate, field);
  }
  const identity = certificateIdentityOf(certificate, [purpose.clientAuth]);
  if (identity.kind === 'refused') return identity;
  if (identity.cluster !== cluster) return refusedFor('other_cluster');
  if (identity.kind !== 'user') return refusedFor('other_kind');
  return { kind: 'user', name: identity.name, ...validityOf(certificate) };
};

const unverifiedBytesOf = (socket: TLSSocket): Buffer | undefined => {
  if (socket.authorized) return undefined;
  // A server that asks for no certificate has verified nothing, and need not encode the session.
  const wasRequested = socket.authorizationError !== null;
  // A missing certificate also sets `authorizationError`, so only the bytes tell the two apart.
  return wasRequested ? clientCertificateBytes(socket) : undefined;
};

/** Identifies the user on an API socket. The result is constant for the connection. */
export const identifyUser = (
  socket: TLSSocket,
  cluster: ClusterId,
  field?: UserField,
): ClientCertificate => {
  const unverified = unverifiedBytesOf(socket);
  if (unverified !== undefined) {
    return String(socket.authorizationError) === 'CERT_HAS_EXPIRED'
      ? { kind: 'refused', reason: 'expired', claim: unverifiedClaimOf(unverified) }
      : refusedFor('not_authorized');
  }
  const handshake = { sessionReused: socket.isSessionReused() };
  return userIdentityOf(verifiedCertificate(socket), handshake, cluster, field);
};
