// Who is at the other end of a peer connection: asked on both sides, after the handshake and before
// the first application byte counts (security.md 4.3). The certificate alone names the peer; that
// its key is the member's key, and that it is not denied, is membership's decision.

import type { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type { ClusterId } from '#identity/cluster-id.ts';
import type { NodeName } from '#identity/node-name.ts';
import type { UserName } from '#identity/user-name.ts';
import {
  certificateIdentityOf,
  keyPinOf,
  notAfterMsOf,
  purpose,
  type Refused,
  refusedFor,
} from './certificate.ts';
import { type CertificateMarks, marksOf } from './deny-list.ts';
import { joinAlpn, type meetAlpn, peerAlpn } from './tls-options.ts';

/** What the handshake itself showed. */
export interface HandshakeFacts {
  /** The chain leads to our peer CA and is within its dates. */
  readonly authorized: boolean;
  readonly alpnProtocol: string | false | null;
  readonly sessionReused: boolean;
}

/** Whom to expect; the accepting side does not know the name beforehand. */
export interface ExpectedPeer {
  readonly cluster: ClusterId;
  readonly name: NodeName | undefined;
  /** What is to be spoken; as peers do, unless said otherwise. */
  readonly protocol?: typeof peerAlpn | typeof meetAlpn;
}

/** A node of our cluster, proved by its certificate. */
export interface ProvedNode extends CertificateMarks {
  readonly kind: 'node';
  readonly name: NodeName;
  /** SHA-256 of the public key (SPKI), hexadecimal. */
  readonly keyPin: string;
  /** End of the certificate's validity, milliseconds since 1970. */
  readonly notAfterMs: number;
  /**
   * With the chain it was shown with. To be kept: on the dialling side Node takes the certificate
   * out of the connection when it is first asked for, a second time gives the next of the chain.
   */
  readonly certificate: X509Certificate;
}

/** The node that a certificate proves, or why it proves none. */
export const peerIdentityOf = (
  certificate: X509Certificate | undefined,
  facts: HandshakeFacts,
  expected: ExpectedPeer,
): ProvedNode | Refused => {
  if (!facts.authorized) return refusedFor('not_authorized');
  if (facts.sessionReused) return refusedFor('session_reused');
  // A client that offers no protocol at all is let through by Node: HTTP must not reach this port.
  if (facts.alpnProtocol !== (expected.protocol ?? peerAlpn)) return refusedFor('wrong_protocol');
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
    ...marksOf(certificate),
    notAfterMs: notAfterMsOf(certificate),
    certificate,
  };
};

/** The same for a socket whose handshake is over. Once per connection, see `ProvedNode`. */
export const identifyPeer = (socket: TLSSocket, expected: ExpectedPeer): ProvedNode | Refused =>
  peerIdentityOf(
    socket.getPeerX509Certificate(),
    {
      authorized: socket.authorized,
      alpnProtocol: socket.alpnProtocol,
      sessionReused: socket.isSessionReused(),
    },
    expected,
  );

// Who is at the other end of a first contact (admission.md): the joining node looks for a node of
// the cluster in its token, the node looks for a key that the handshake proved.

/** A node that can let others in. */
export interface JoinServer {
  readonly kind: 'node';
  readonly name: NodeName;
}

/** Whoever asks: with a key that it holds, or (first connection) with none. */
export type Applicant =
  | { readonly kind: 'stranger' }
  | { readonly kind: 'key'; readonly keyPin: string };

const isJoin = (socket: TLSSocket): boolean =>
  socket.alpnProtocol === joinAlpn && !socket.isSessionReused();

/** The node that answers a joining node, or why it is none. For the second connection only. */
export const identifyJoinServer = (socket: TLSSocket, cluster: ClusterId): JoinServer | Refused => {
  if (!socket.authorized) return refusedFor('not_authorized');
  if (!isJoin(socket)) return refusedFor('wrong_protocol');
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) return refusedFor('no_certificate');
  const identity = certificateIdentityOf(certificate, [purpose.serverAuth, purpose.clientAuth]);
  if (identity.kind === 'refused') return identity;
  if (identity.cluster !== cluster) return refusedFor('other_cluster');
  return identity.kind === 'node'
    ? { kind: 'node', name: identity.name }
    : refusedFor('other_kind');
};

/** What a joining node's handshake proved: possession of a key. Its certificate signs itself. */
export const identifyApplicant = (socket: TLSSocket): Applicant | Refused => {
  if (!isJoin(socket)) return refusedFor('wrong_protocol');
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) return { kind: 'stranger' };
  return { kind: 'key', keyPin: keyPinOf(certificate) };
};

// Whom a client certificate names at the API. A connection without one is not refused for it: other
// credentials may follow. One that is there and wrong is told apart, so that it is audited and
// never taken for none.

/** A user of our cluster, proved by a certificate of the client CA. */
export interface ProvedUser extends CertificateMarks {
  readonly kind: 'user';
  readonly name: UserName;
  /** End of validity, milliseconds since 1970: from then on the identity is gone, at once. */
  readonly notAfterMs: number;
}

/** No certificate was shown. */
export interface NoCertificate {
  readonly kind: 'none';
}

/** The user that a certificate proves; `authorized` is OpenSSL's verdict about its chain. */
export const userIdentityOf = (
  certificate: X509Certificate | undefined,
  facts: { readonly authorized: boolean; readonly sessionReused: boolean },
  cluster: ClusterId,
): ProvedUser | NoCertificate | Refused => {
  if (facts.sessionReused) return refusedFor('session_reused');
  if (certificate === undefined) return { kind: 'none' };
  if (!facts.authorized) return refusedFor('not_authorized');
  const identity = certificateIdentityOf(certificate, [purpose.clientAuth]);
  if (identity.kind === 'refused') return identity;
  if (identity.cluster !== cluster) return refusedFor('other_cluster');
  if (identity.kind !== 'user') return refusedFor('other_kind');
  return {
    kind: 'user',
    name: identity.name,
    ...marksOf(certificate),
    notAfterMs: notAfterMsOf(certificate),
  };
};

/** The same for a socket of the API. Once per connection: what it says does not change. */
export const identifyUser = (
  socket: TLSSocket,
  cluster: ClusterId,
): ProvedUser | NoCertificate | Refused =>
  userIdentityOf(
    socket.getPeerX509Certificate(),
    { authorized: socket.authorized, sessionReused: socket.isSessionReused() },
    cluster,
  );
