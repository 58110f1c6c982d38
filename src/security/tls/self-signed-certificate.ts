// Short-lived, in-memory self-signed certificates. They prove only possession of the key.

import { createPrivateKey, createPublicKey } from 'node:crypto';
import { type CertificateIdentity, certificateUriOf } from '#base/identity/certificate-uri.ts';
import { buildCertificate, newPrivateKey } from './build-certificate.ts';

const hourMs = 3_600_000;
/** The choice `uniformResourceIdentifier` of a GeneralName (RFC 5280, 4.2.1.6). */
const uriNameType = 6;

export interface SelfSignedOptions {
  readonly identity: CertificateIdentity;
  readonly commonName: string;
  /** PKCS#8 PEM, ECDSA on P-256. */
  readonly key: string;
  readonly nowMs: number;
}

/** Returns the certificate as PEM, valid from an hour before `nowMs` until an hour after it. */
export const selfSignedCertificate = (options: SelfSignedOptions): string => {
  const { identity, commonName, key, nowMs } = options;
  return buildCertificate(
    {
      subject: { CN: commonName },
      issuer: { CN: commonName },
      notBeforeMs: nowMs - hourMs,
      notAfterMs: nowMs + hourMs,
      publicKey: createPublicKey(key),
      extensions: [
        { name: 'extKeyUsage', serverAuth: true, clientAuth: true },
        {
          name: 'subjectAltName',
          altNames: [{ type: uriNameType, value: certificateUriOf(identity) }],
        },
      ],
    },
    createPrivateKey(key),
  );
};

/** Certificate and key as PEM. */
export interface ForeignCertificate {
  readonly certificate: string;
  readonly key: string;
}

/**
 * Forges a certificate for `identity` with a new key, as an attacker could. The startup self-test
 * checks that the peer port rejects it.
 */
export const foreignCertificate = (
  identity: CertificateIdentity,
  nowMs: number,
  commonName = 'TLS self-test',
): ForeignCertificate => {
  const key = newPrivateKey();
  const options = { identity, commonName, key, nowMs };
  return { certificate: selfSignedCertificate(options), key };
};
