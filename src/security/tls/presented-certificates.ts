// The only module that reads the certificates of the other end of a TLS connection.
//
// It converts them only if OpenSSL has verified them: OpenSSL completes a handshake with malformed
// certificates on which Node's conversion throws, or aborts the process. It avoids
// getPeerX509Certificate(), which never frees the rest of the chain.
import type { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls';
import { chainLengthMax } from '#base/limits.ts';
import { parseCertificateDer } from './certificate.ts';
import { childElementsOf, explicitTag, firstElementIn } from './der-elements.ts';

/** The other end's own certificate. Undefined unless it is verified and the socket is open. */
export const verifiedCertificate = (socket: TLSSocket): X509Certificate | undefined => {
  if (!socket.authorized) return undefined;
  const der: Buffer | undefined = socket.getPeerCertificate()?.raw;
  return der && parseCertificateDer(der);
};

/** The other end's certificate, followed by its issuers. Empty unless it is verified. */
export const verifiedChain = (socket: TLSSocket): readonly X509Certificate[] => {
  if (!socket.authorized) return [];
  const links = new Set<DetailedPeerCertificate>();
  let link = socket.getPeerCertificate(true);
  // A root is its own issuer, so the walk must stop at a certificate that it has already seen.
  while (link?.raw !== undefined && !links.has(link) && links.size < chainLengthMax) {
    links.add(link);
    link = link.issuerCertificate;
  }
  return [...links].map(({ raw }) => parseCertificateDer(raw));
};

/** The field `peer` in OpenSSL's encoding of a session (ssl/ssl_asn1.c). */
const sessionPeerTag = explicitTag(3);

/**
 * The bytes that a client presented as its certificate, verified or not, or undefined if it
 * presented none. Read them only with unverified-certificate.ts. They come from the session, which
 * is the one place where Node returns them without converting them.
 */
export const clientCertificateBytes = (socket: TLSSocket): Buffer | undefined => {
  const session = socket.getSession();
  const fields = childElementsOf(session && firstElementIn(session));
  // A malformed certificate may keep the session from being encoded. Undefined would admit the
  // client as one without a certificate, whereas callers refuse empty bytes.
  if (fields.length === 0) return Buffer.alloc(0);
  return fields.find(({ tag }) => tag === sessionPeerTag)?.content;
};
