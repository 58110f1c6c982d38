// Reads the certificates that the other end of a TLS connection presented. Node 24's own
// getPeerX509Certificate() never frees the rest of the chain, with which an unauthenticated client
// could leak over 100 KiB in each handshake.
import type { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls';
import { chainLengthMax } from '#limits.ts';
import { parseCertificateDer } from './certificate.ts';

/** The other end's own certificate. Undefined if it sent none, or if the socket is closed. */
export const presentedCertificate = (socket: TLSSocket): X509Certificate | undefined => {
  const der: Buffer | undefined = socket.getPeerCertificate()?.raw;
  return der && parseCertificateDer(der);
};

/** That certificate, followed by its issuers. They are matched by name, and not verified. */
export const presentedChain = (socket: TLSSocket): readonly X509Certificate[] => {
  const links = new Set<DetailedPeerCertificate>();
  let link = socket.getPeerCertificate(true);
  // A root is its own issuer.
  while (link?.raw !== undefined && !links.has(link) && links.size < chainLengthMax) {
    links.add(link);
    link = link.issuerCertificate;
  }
  return [...links].map(({ raw }) => parseCertificateDer(raw));
};
