// The TLS options of the peer port, the join listener and the API. Pass the complete options to
// `setSecureContext` too: omitted ones revert to Node's defaults, so a reload would lower
// minVersion. peer-identity.ts identifies the remote end.
import { constants } from 'node:crypto';
import type { ConnectionOptions, TlsOptions } from 'node:tls';

/** The ALPN protocol of the peer port. Both sides require it. */
export const peerAlpn = 'stockade-peer/1';
/** A single exchange of introductions on the peer port, with the same certificate checks. */
export const introductionAlpn = 'stockade-meet/1';
/** The ALPN protocol of the join listener. */
export const joinAlpn = 'stockade-join/1';
/** The ALPN protocol of the API. */
const httpAlpn = 'http/1.1';

/** The peer port's certificate, key and trusted peer CA, as PEM. */
export interface PeerMaterial {
  readonly certificate: string;
  readonly key: string;
  readonly ca: string;
}

/** The API's certificate and key, as PEM. `clientCa` enables client certificates. */
export interface HttpsMaterial {
  readonly certificate: string;
  readonly key: string;
  readonly clientCa: string | undefined;
}

const suites13 = [
  'TLS_AES_256_GCM_SHA384',
  'TLS_CHACHA20_POLY1305_SHA256',
  'TLS_AES_128_GCM_SHA256',
];

/** TLS 1.2 with ephemeral keys and authenticated encryption only. */
const suites12 = [
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  'ECDHE-RSA-CHACHA20-POLY1305',
  'ECDHE-ECDSA-AES128-GCM-SHA256',
  'ECDHE-RSA-AES128-GCM-SHA256',
];

/**
 * Session tickets are off because a ticket resumes as authorized without the key, even after the
 * certificate has expired. TLS 1.2 renegotiation only adds attack surface.
 */
const secureOptions =
  constants.SSL_OP_NO_TICKET |
  constants.SSL_OP_NO_RENEGOTIATION |
  constants.SSL_OP_NO_COMPRESSION |
  constants.SSL_OP_CIPHER_SERVER_PREFERENCE;

/** Prefers the post-quantum hybrid, which protects recorded traffic (threat T06). */
const groups = 'X25519MLKEM768:X25519:P-256';

const base = { maxVersion: 'TLSv1.3', secureOptions } as const;

const peer = {
  ...base,
  minVersion: 'TLSv1.3',
  ecdhCurve: groups,
  ciphers: suites13.join(':'),
  requestCert: true,
  rejectUnauthorized: true,
  ALPNProtocols: [peerAlpn],
} as const;

/** Joining uses the peer port's protocol version and ciphers. */
const join = { ...peer, ALPNProtocols: [joinAlpn] } as const;

/**
 * Server options of the join listener. A joining node's certificate is self-signed, so its chain is
 * not verified. See `identifyJoiningPeer`.
 */
export const joinServerOptions = (material: PeerMaterial): TlsOptions => ({
  ...peerServerOptions(material),
  ...join,
  rejectUnauthorized: false,
});

/**
 * Options for a joining node's first connection, which only fetches the CA certificate. The caller
 * must compare that with the pin in its token.
 */
export const joinFetchOptions = (): ConnectionOptions => ({
  ...join,
  rejectUnauthorized: false,
  checkServerIdentity: () => undefined,
});

/**
 * Options for a joining node's second connection. `ca` must be the pinned CA. Call
 * `identifyJoinServer` on 'secureConnect', before sending anything.
 */
export const joinDialOptions = (material: PeerMaterial): ConnectionOptions => ({
  ...peerDialOptions(material),
  ...join,
});

/** For `tls.createServer` of the peer port and for each `setSecureContext` of it. */
export const peerServerOptions = (material: PeerMaterial): TlsOptions => ({
  ...peer,
  ALPNProtocols: [peerAlpn, introductionAlpn],
  cert: material.certificate,
  key: material.key,
  ca: material.ca,
});

/**
 * Options for connecting to a peer. Host names are not verified: call `identifyPeer` on
 * 'secureConnect', before sending anything.
 */
export const peerDialOptions = (material: PeerMaterial): ConnectionOptions => ({
  ...peer,
  cert: material.certificate,
  key: material.key,
  ca: material.ca,
  checkServerIdentity: () => undefined,
});

/** Like `peerDialOptions`, for exchanging introductions. */
export const introductionDialOptions = (material: PeerMaterial): ConnectionOptions => ({
  ...peerDialOptions(material),
  ALPNProtocols: [introductionAlpn],
});

/**
 * Server options of the API. Without `verifyClient`, client certificates are optional, and an
 * invalid one does not fail the handshake: `identifyUser` reports it.
 */
export const httpsServerOptions = (material: HttpsMaterial, verifyClient = false): TlsOptions => ({
  ...base,
  minVersion: 'TLSv1.2',
  // TLS 1.2 requires the certificate's curve in this list, and public CAs also issue P-384. A key
  // exchange on P-384 costs several ordinary handshakes. After a slash, OpenSSL chooses it only if
  // the client supports none of the other groups.
  ecdhCurve: `${groups}/P-384`,
  ciphers: [...suites13, ...suites12].join(':'),
  ALPNProtocols: [httpAlpn],
  cert: material.certificate,
  key: material.key,
  requestCert: material.clientCa !== undefined,
  rejectUnauthorized: verifyClient,
  ...(material.clientCa === undefined ? {} : { ca: material.clientCa }),
});
