// Loads and validates certificates and keys, at startup and before a reload: syntax, key pairing,
// chain, validity period, strength and purpose, and then whether TLS accepts them. The caller
// checks file ownership and permissions.

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { CodedError, messageOf } from '#base/errors.ts';
import type { CertificateIdentity } from '#base/identity/certificate-uri.ts';
import type { ClusterId, NodeName } from '#base/identity/names.ts';
import { invariant } from '#base/invariant.ts';
import { certificateIdentityOf, isIssuedBy, purpose } from './certificate.ts';
import { certificateBlocksIn, pemBlocksIn } from './pem.ts';
import {
  type HttpsMaterial,
  httpsServerOptions,
  type PeerMaterial,
  peerServerOptions,
} from './tls-options.ts';

/** Returns `pemFrom` of a file; throws a CodedError when it cannot or must not be read. */
export type ReadFile = (path: string) => string;

/** Paths of the peer port's files. */
export type PeerPaths = Readonly<Record<keyof PeerMaterial, string>>;

/** Paths of the API's files. */
export interface HttpsPaths {
  readonly certificate: string;
  readonly key: string;
  readonly clientCa: string | undefined;
}

/**
 * Loads and validates the peer port's certificate, key and CA.
 * @param inUse is not validated again. Its expiry has an alarm of its own.
 * @throws CodedError `certificate_invalid`, or the error from `readFile`
 */
export const loadPeerMaterial = (
  paths: PeerPaths,
  readFile: ReadFile,
  expected: ExpectedNode,
  nowMs: number,
  inUse?: PeerMaterial,
): PeerMaterial =>
  namingFiles([paths.certificate, paths.key, paths.ca], () => {
    const material = {
      certificate: readFile(paths.certificate),
      key: readFile(paths.key),
      ca: readFile(paths.ca),
    };
    if (!isDeepStrictEqual(material, inUse)) checkPeerMaterial(material, expected, nowMs);
    return material;
  });

/**
 * Loads and validates the API's certificate, key and optional client CA.
 * @param inUse as for `loadPeerMaterial`. If given, a new chain must also pass `checkHttpsChain`.
 * @throws CodedError `certificate_invalid`, or the error from `readFile`
 */
export const loadHttpsMaterial = (
  paths: HttpsPaths,
  readFile: ReadFile,
  nowMs: number,
  inUse?: HttpsMaterial,
): HttpsMaterial =>
  namingFiles([paths.certificate, paths.key, paths.clientCa], () => {
    const material = {
      certificate: readFile(paths.certificate),
      key: readFile(paths.key),
      clientCa: paths.clientCa === undefined ? undefined : readFile(paths.clientCa),
    };
    if (isDeepStrictEqual(material, inUse)) return material;
    checkHttpsMaterial(material, nowMs);
    if (inUse !== undefined && inUse.certificate !== material.certificate)
      checkHttpsChain(material.certificate, 'the HTTPS certificate');
    return material;
  });

/** Names all the files, because many faults lie between two of them, and none of them is taken. */
const namingFiles = <Result>(
  paths: readonly (string | undefined)[],
  load: () => Result,
): Result => {
  try {
    return load();
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'certificate_invalid') throw error;
    const list = paths.filter((path) => path !== undefined).join(', ');
    throw new CodedError(error.code, `${error.message} (files: ${list})`, error.details);
  }
};

/** This node's identity according to its configuration and data directory. */
export interface ExpectedNode {
  readonly cluster: ClusterId;
  readonly name: NodeName;
}

/** Certificates in one of this node's own files. Those of stockade-certs need no intermediates. */
const ownChainLengthMax = 5;
/** Several times the size of an operating system's bundle. */
const authoritiesMax = 500;
const rsaBitsMin = 2048;
const curves: readonly string[] = ['prime256v1', 'secp384r1', 'secp521r1'];

const certificateError = (message: string, hint: string, cause?: unknown): CodedError =>
  new CodedError('certificate_invalid', message, {
    hint,
    ...(cause === undefined ? {} : { cause }),
  });

const parseCertificates = (pem: string, label: string, max: number): readonly X509Certificate[] => {
  const blocks = certificateBlocksIn(pem);
  if (blocks.length === 0 || blocks.length > max) {
    throw certificateError(
      `${label} holds ${blocks.length} certificates, not 1 to ${max}`,
      pemBlocksIn(pem).some((block) => block.label === 'PKCS7')
        ? 'It is in PKCS#7 format. Convert it with: openssl pkcs7 -print_certs -in FILE -out NEW_FILE'
        : 'It must be a PEM file with "-----BEGIN CERTIFICATE-----" blocks.',
    );
  }
  return blocks.map((block) => {
    try {
      return new X509Certificate(block);
    } catch (cause) {
      throw certificateError(`${label} cannot be read`, 'Copy the original file again.', cause);
    }
  });
};

const parsePrivateKey = (pem: string, label: string): KeyObject => {
  if (pemBlocksIn(pem).some(({ isEncrypted }) => isEncrypted)) {
    throw certificateError(
      `the key of ${label} is encrypted with a passphrase`,
      'Decrypt it with: openssl pkey -in FILE -out NEW_FILE',
    );
  }
  try {
    return createPrivateKey(pem);
  } catch (cause) {
    throw certificateError(
      `the key of ${label} cannot be read`,
      'It must be one private key in PEM without a passphrase, readable by its owner only.',
      cause,
    );
  }
};

const requireDates = (certificate: X509Certificate, label: string, nowMs: number): void => {
  if (nowMs > certificate.validToDate.getTime()) {
    throw certificateError(
      `${label} expired on ${certificate.validTo}`,
      'Replace it (docs/guides/certificates.md). Renewal does not affect data or membership.',
    );
  }
  if (nowMs < certificate.validFromDate.getTime()) {
    throw certificateError(
      `${label} is not valid before ${certificate.validFrom}`,
      'Check the clock of this machine and of the machine that issued the certificate.',
    );
  }
};

const isRoot = (certificate: X509Certificate): boolean =>
  certificate.ca && certificate.checkIssued(certificate);

const requireStrength = (certificate: X509Certificate, label: string): void => {
  const { asymmetricKeyType: type, asymmetricKeyDetails: details } = certificate.publicKey;
  const hasStrongKey =
    (type === 'ec' && curves.includes(details?.namedCurve ?? '')) ||
    type === 'ed25519' ||
    type === 'ed448' ||
    ((type === 'rsa' || type === 'rsa-pss') && (details?.modulusLength ?? 0) >= rsaBitsMin);
  // A root is trusted because it is in the CA file, so a weak signature on it does no harm.
  const hasWeakHash =
    !isRoot(certificate) && /md5|sha1/i.test(certificate.signatureAlgorithm ?? '');
  if (hasStrongKey && !hasWeakHash) return;
  throw certificateError(
    `${label} has a weak key or signature (${type}, ${certificate.signatureAlgorithm})`,
    `Use Ed25519, ECDSA on P-256, P-384 or P-521, or RSA from ${rsaBitsMin} bits, signed with SHA-256 or better.`,
  );
};

const requireChain = (
  chain: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
  label: string,
): void => {
  const hasBrokenLink = chain.some((certificate, index) => {
    const issuer = chain[index + 1];
    return issuer !== undefined && !isIssuedBy(certificate, issuer);
  });
  const last = chain.at(-1);
  if (!authorities.some(isRoot)) {
    throw certificateError(
      `the CA file for ${label} has no valid root certificate`,
      'Add the self-signed root. An intermediate CA alone is not a trust anchor.',
    );
  }
  const endsAtAuthority =
    last !== undefined && authorities.some((authority) => isIssuedBy(last, authority));
  if (!hasBrokenLink && endsAtAuthority) return;
  throw certificateError(
    `${label} does not chain to a trusted CA`,
    'Use the CA file of the issuer. Put intermediate certificates after the leaf in the certificate file.',
  );
};

/** Validates syntax, order and key. Returns the chain, leaf first. */
const validatePair = (
  pem: string,
  keyPem: string,
  label: string,
): readonly [X509Certificate, ...X509Certificate[]] => {
  const [leaf, ...rest] = parseCertificates(pem, label, ownChainLengthMax);
  invariant(leaf !== undefined, 'parseCertificates returns at least one');
  const key = parsePrivateKey(keyPem, label);
  if (leaf.checkPrivateKey(key)) return [leaf, ...rest];
  if (rest.some((certificate) => certificate.checkPrivateKey(key))) {
    throw certificateError(
      `the chain of ${label} is in the wrong order: the certificate of its key is not the first`,
      'Put that certificate first, and after it the intermediate CAs, each after the one that it issued.',
    );
  }
  throw certificateError(
    `the key does not belong to ${label}`,
    'Install the key that matches the certificate. If a renewal was interrupted, run it again.',
  );
};

/** OpenSSL has the last word. A context that fails later would stop the port that gets it. */
const requireAcceptedByTls = (options: SecureContextOptions, label: string): void => {
  try {
    createSecureContext(options);
  } catch (cause) {
    const message = `TLS cannot use ${label}: ${messageOf(cause)}`;
    throw certificateError(message, 'Copy the original files again, or have it reissued.', cause);
  }
};

/** Validates syntax, key, strength and dates. Returns the chain, leaf first. */
const validateChain = (
  pem: string,
  keyPem: string,
  label: string,
  nowMs: number,
): readonly [X509Certificate, ...X509Certificate[]] => {
  const [leaf, ...rest] = validatePair(pem, keyPem, label);
  for (const certificate of [leaf, ...rest]) {
    requireDates(certificate, label, nowMs);
    requireStrength(certificate, label);
  }
  return [leaf, ...rest];
};

/**
 * Returns the usable CAs of a bundle, which must have at least one. The others are harmless,
 * because OpenSSL accepts no chain through an expired or weak CA.
 */
const validateAuthorities = (
  pem: string,
  label: string,
  nowMs: number,
): readonly X509Certificate[] => {
  const authorities = parseCertificates(pem, label, authoritiesMax);
  if (authorities.some(({ ca }) => !ca)) {
    throw certificateError(
      `${label} contains a certificate that is not a CA`,
      'Configure the path of the CA certificate instead.',
    );
  }
  const errors: unknown[] = [];
  const usable = authorities.filter((authority) => {
    try {
      requireDates(authority, label, nowMs);
      requireStrength(authority, label);
      return true;
    } catch (error) {
      errors.push(error);
      return false;
    }
  });
  if (usable.length === 0) throw errors[0];
  return usable;
};

/** The identity that a peer certificate (PEM) claims. @throws CodedError `certificate_invalid` */
export const peerCertificateIdentity = (pem: string): CertificateIdentity => {
  const [leaf] = parseCertificates(pem, 'the peer certificate', ownChainLengthMax);
  invariant(leaf !== undefined, 'parseCertificates returns at least one');
  const identity = certificateIdentityOf(leaf, [purpose.serverAuth, purpose.clientAuth]);
  if (identity.kind !== 'refused') return identity;
  throw certificateError(
    `the peer certificate is not a valid node certificate (${identity.reason})`,
    'It needs serverAuth, clientAuth and one URI, spiffe://CLUSTER/node/NAME. Use `stockade-certs node`, or see docs/guides/certificates.md#peers.',
  );
};

/**
 * Validates a certificate, its key and its chain to a CA in `ca`.
 * @param label names the certificate in errors, for example "the peer certificate"
 * @param nowMs milliseconds since 1970
 * @throws CodedError `certificate_invalid`
 */
export const checkIssuedMaterial = (material: PeerMaterial, label: string, nowMs: number): void => {
  const chain = validateChain(material.certificate, material.key, label, nowMs);
  requireChain(chain, validateAuthorities(material.ca, `the CA file of ${label}`, nowMs), label);
  requireAcceptedByTls(peerServerOptions(material), label);
};

/**
 * Validates the peer port's material.
 * @throws CodedError `certificate_invalid`
 */
export const checkPeerMaterial = (
  material: PeerMaterial,
  expected: ExpectedNode,
  nowMs: number,
): void => {
  checkIssuedMaterial(material, 'the peer certificate', nowMs);
  const { kind, cluster, name } = peerCertificateIdentity(material.certificate);
  if (kind === 'node' && cluster === expected.cluster && name === expected.name) return;
  throw certificateError(
    `the peer certificate identifies ${kind} ${name} in cluster ${cluster}, but this is node ${expected.name} in cluster ${expected.cluster}`,
    'Use the certificate that was issued for this node.',
  );
};

/**
 * Validates the API's material. The server certificate may come from any CA, since it is the
 * clients that verify it.
 * @throws CodedError `certificate_invalid`
 */
export const checkHttpsMaterial = (material: HttpsMaterial, nowMs: number): void => {
  const label = 'the HTTPS certificate';
  const [leaf] = validateChain(material.certificate, material.key, label, nowMs);
  // Without the extension, a certificate is valid for every purpose (RFC 5280, 4.2.1.12).
  const usages: readonly string[] = leaf.keyUsage ?? [purpose.serverAuth];
  if (!usages.includes(purpose.serverAuth)) {
    throw certificateError(
      'the HTTPS certificate is not a server certificate',
      'Create one with `stockade-certs node`, or request one from your CA with serverAuth.',
    );
  }
  if (material.clientCa !== undefined) {
    validateAuthorities(material.clientCa, 'the client CA file', nowMs);
  }
  requireAcceptedByTls(httpsServerOptions(material), label);
};

/**
 * Refuses a chain that lacks a link, and has a CA that belongs to none: the intermediate of another
 * CA. Like clients, it accepts intermediates in any order. A start does not check this, because
 * some clients may have the missing link.
 * @throws CodedError `certificate_invalid`
 */
export const checkHttpsChain = (pem: string, label: string): void => {
  const chain = parseCertificates(pem, label, ownChainLengthMax);
  const linked = new Set(chain.slice(0, 1));
  for (const link of linked) {
    for (const other of chain) {
      if (other.raw.equals(link.raw) || isIssuedBy(link, other)) linked.add(other);
    }
  }
  const stray = chain.find((certificate) => !linked.has(certificate));
  if (stray === undefined || [...linked].some(isRoot)) return;
  const nameOf = (name = ''): string => JSON.stringify(name.replaceAll('\n', ', '));
  throw certificateError(
    `the chain of ${label} is broken: it has ${nameOf(stray.subject)}, whose name or key is not that of the issuer ${nameOf([...linked].at(-1)?.issuer)}`,
    'Put the intermediate certificates of the CA that issued it after the leaf, and no others.',
  );
};

/** Checks that a file has certificates, all readable. @throws CodedError `certificate_invalid` */
export const checkCertificates = (pem: string, path: string): void => {
  // OpenSSL's own form of a CA, in the bundles of some systems.
  const hasTrusted = pemBlocksIn(pem).some(({ label }) => label === 'TRUSTED CERTIFICATE');
  if (!hasTrusted) parseCertificates(pem, path, authoritiesMax);
};

/**
 * Validates a client's certificate and key. Whether it is still valid is for the server to say.
 * @throws CodedError `certificate_invalid`
 */
export const checkClientPair = (
  pair: { readonly cert: string; readonly key: string },
  paths: readonly string[],
): void =>
  namingFiles(paths, () => {
    const label = 'the client certificate';
    validatePair(pair.cert, pair.key, label);
    requireAcceptedByTls(pair, label);
  });
