// Creates CAs and issues certificates, in memory. A cluster has two independent root CAs: the peer
// CA signs nodes, and the client CA signs HTTPS servers and users. A user certificate therefore can
// never authenticate as a node.

import { createPrivateKey, type KeyObject, randomBytes } from 'node:crypto';
import {
  authorityName,
  buildCertificate,
  leafName,
  newSerial,
  type ParsedCertificate,
  parseCertificate,
} from '#certs-tool/x509/certificate.ts';
import { copyNode } from '#certs-tool/x509/der.ts';
import {
  authorityConstraints,
  authorityKeyIdentifier,
  authorityKeyUsage,
  extendedKeyUsage,
  leafConstraints,
  leafKeyUsage,
  subjectAltName,
  subjectKeyIdentifier,
} from '#certs-tool/x509/extensions.ts';
import { type Host, parseHosts } from '#certs-tool/x509/host.ts';
import { keyIdOf, newKeyPair, parsePrivateKey, parsePublicKey } from '#certs-tool/x509/key-pair.ts';
import { oidClientAuth, oidServerAuth } from '#certs-tool/x509/oid.ts';
import {
  authorityLifetime,
  backdateMs,
  httpsLifetime,
  type Lifetime,
  lifetimeMs,
  nodeLifetime,
  type RandomBytes,
  userLifetime,
} from '#certs-tool/x509/profile.ts';
import { CodedError } from '#errors.ts';
import { certificateUriOf } from '#identity/certificate-uri.ts';
import { type ClusterId, clusterIdFrom, type NodeName, type UserName } from '#identity/names.ts';
import { isSealedKey, sealKey } from './sealed-key.ts';

export type AuthorityKind = 'peer' | 'client';

/** A CA certificate and its key (PKCS#8 or sealed), both as PEM. */
export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

export interface AuthorityRequest {
  readonly kind: AuthorityKind;
  readonly cluster: ClusterId;
  /** Starts at 1 and increases with each rotation. */
  readonly generation?: number;
  /** Default 1825, at most 3650. */
  readonly validDays?: number;
  readonly now?: Date;
  /** If set, the returned key is encrypted (docs/internals/formats/sealed-key.md). */
  readonly passphrase?: string;
  readonly randomBytes?: RandomBytes;
}

/** A validated CA that is ready to sign. */
export interface OpenAuthority {
  readonly cert: ParsedCertificate;
  readonly key: KeyObject;
  readonly keyId: Buffer;
}

export interface AuthorityIdentity {
  readonly kind: AuthorityKind;
  readonly cluster: ClusterId;
  readonly generation: number;
}

/**
 * Creates a self-signed CA.
 *
 * @throws CodedError `config_invalid` if the lifetime is out of range
 */
export const createAuthority = (request: AuthorityRequest): Authority => {
  const { kind, cluster, generation = 1, now = new Date(), passphrase } = request;
  const random = request.randomBytes ?? randomBytes;
  const name = authorityName(cluster, `${cluster} ${kind} CA g${generation}`);
  const { key, publicKey } = newKeyPair();
  const validityMs = lifetimeMs(authorityLifetime, request.validDays, random);
  const certificate = buildCertificate(
    {
      serial: newSerial(random),
      issuer: name,
      notBefore: new Date(now.getTime() - backdateMs),
      notAfter: new Date(now.getTime() + validityMs),
      subject: name,
      publicKey,
      extensions: [
        authorityConstraints(),
        authorityKeyUsage(),
        subjectKeyIdentifier(keyIdOf(publicKey)),
      ],
    },
    createPrivateKey(key),
  );
  return { certificate, key: passphrase === undefined ? key : sealKey(key, passphrase, random) };
};

/** Parses the subject of a CA certificate. Returns undefined if it is not a Stockade CA. */
export const authorityIdentityOf = (cert: ParsedCertificate): AuthorityIdentity | undefined => {
  const { commonName = '', unit } = cert.subject;
  const match = /^([0-9a-f]{32}) (peer|client) CA g([1-9][0-9]{0,5})$/.exec(commonName);
  const [, cluster, kind, generation] = match ?? [];
  if (!cert.extensions.authority || cluster === undefined || cluster !== unit) return undefined;
  return {
    kind: kind === 'peer' ? 'peer' : 'client',
    cluster: clusterIdFrom(cluster),
    generation: Number(generation),
  };
};

const certificateError = (message: string, hint: string): CodedError =>
  new CodedError('certificate_invalid', message, { hint });

const parseCaKey = (pem: string): KeyObject => {
  if (!isSealedKey(pem)) return parsePrivateKey(pem);
  throw certificateError('the CA key requires a passphrase', 'unseal the key first');
};

/**
 * Checks a CA's kind, cluster, validity period and key before signing.
 *
 * @throws CodedError `certificate_invalid`
 */
export const openAuthority = (
  authority: Authority,
  expected: { readonly kind: AuthorityKind; readonly cluster: ClusterId },
  now: Date,
): OpenAuthority => {
  const cert = parseCertificate(authority.certificate);
  const identity = authorityIdentityOf(cert);
  if (identity?.kind !== expected.kind) {
    throw certificateError(
      `this is not a ${expected.kind} CA`,
      'nodes are signed by the peer CA, others by the client CA',
    );
  }
  if (identity.cluster !== expected.cluster) {
    throw certificateError(
      `this CA belongs to cluster ${identity.cluster}`,
      `use the CA of ${expected.cluster}`,
    );
  }
  if (now < cert.notBefore || now >= cert.notAfter) {
    throw certificateError(
      'the CA has expired or is not yet valid',
      'check the clock, or replace the CA with `stockade-certs rotate`',
    );
  }
  const key = parseCaKey(authority.key);
  if (!cert.certificate.checkPrivateKey(key)) {
    throw certificateError(
      'the CA key does not match the CA certificate',
      'restore the matching key',
    );
  }
  return { cert, key, keyId: Buffer.from(cert.extensions.keyId ?? '', 'hex') };
};

export interface IssueRequest {
  readonly authority: Authority;
  readonly cluster: ClusterId;
  /** Subject to the limits and jitter in profile.ts, and capped at the CA's expiry. */
  readonly validDays?: number;
  readonly now?: Date;
  /** The holder's P-256 public key as PEM. If omitted, a key pair is generated. */
  readonly publicKey?: string;
  readonly randomBytes?: RandomBytes;
}

/** `hosts` are the DNS names and IP addresses that peers connect to. */
export interface NodeRequest extends IssueRequest {
  readonly name: NodeName;
  readonly hosts: readonly string[];
}

/** `hosts` are the DNS names and IP addresses that clients connect to. */
export interface HttpsRequest extends IssueRequest {
  readonly hosts: readonly string[];
}

export interface UserRequest extends IssueRequest {
  readonly name: UserName;
}

/** PEM texts. `key` is undefined if the request supplied a public key. */
export interface IssuedCertificate {
  readonly certificate: string;
  readonly key: string | undefined;
}

export interface IssuedWithKey extends IssuedCertificate {
  readonly key: string;
}

type Keyless<Request extends IssueRequest> = Request & { readonly publicKey?: never };

interface LeafProfile {
  readonly kind: AuthorityKind;
  readonly lifetime: Lifetime;
  readonly purposes: readonly string[];
  readonly commonName: string;
  readonly uri: string | undefined;
  readonly hosts: readonly Host[];
}

/** RFC 5280 A.1: ub-common-name. */
const commonNameMax = 64;

const holderKey = (
  request: IssueRequest,
): { readonly publicKey: KeyObject; readonly key: string | undefined } =>
  request.publicKey === undefined
    ? newKeyPair()
    : { publicKey: parsePublicKey(request.publicKey), key: undefined };

const issueLeaf = (profile: LeafProfile, request: IssueRequest): IssuedCertificate => {
  const { now = new Date(), cluster } = request;
  const random = request.randomBytes ?? randomBytes;
  const authority = openAuthority(request.authority, { kind: profile.kind, cluster }, now);
  const validityMs = lifetimeMs(profile.lifetime, request.validDays, random);
  const notAfterMs = Math.min(now.getTime() + validityMs, authority.cert.notAfter.getTime());
  const { publicKey, key } = holderKey(request);
  const certificate = buildCertificate(
    {
      serial: newSerial(random),
      issuer: copyNode(authority.cert.subject.node),
      notBefore: new Date(now.getTime() - backdateMs),
      notAfter: new Date(notAfterMs),
      subject: leafName(profile.commonName),
      publicKey,
      extensions: [
        leafConstraints(),
        leafKeyUsage(),
        extendedKeyUsage(profile.purposes),
        subjectAltName(profile.uri, profile.hosts),
        subjectKeyIdentifier(keyIdOf(publicKey)),
        authorityKeyIdentifier(authority.keyId),
      ],
    },
    authority.key,
  );
  return { certificate, key };
};

/**
 * Issues a node certificate from the peer CA.
 *
 * @throws CodedError `certificate_invalid` for an unusable CA or public key, `config_invalid` for
 *   an invalid host or lifetime
 */
export function issueNode(request: Keyless<NodeRequest>): IssuedWithKey;
export function issueNode(request: NodeRequest): IssuedCertificate;
export function issueNode(request: NodeRequest): IssuedCertificate {
  const { cluster, name, hosts } = request;
  return issueLeaf(
    {
      kind: 'peer',
      lifetime: nodeLifetime,
      purposes: [oidServerAuth, oidClientAuth],
      commonName: name,
      uri: certificateUriOf({ kind: 'node', cluster, name }),
      hosts: parseHosts(hosts),
    },
    request,
  );
}

/** Issues an HTTPS server certificate from the client CA. Fails like {@link issueNode}. */
export function issueHttps(request: Keyless<HttpsRequest>): IssuedWithKey;
export function issueHttps(request: HttpsRequest): IssuedCertificate;
export function issueHttps(request: HttpsRequest): IssuedCertificate {
  const hosts = parseHosts(request.hosts);
  return issueLeaf(
    {
      kind: 'client',
      lifetime: httpsLifetime,
      purposes: [oidServerAuth],
      commonName: hosts.find(({ text }) => text.length <= commonNameMax)?.text ?? 'https',
      uri: undefined,
      hosts,
    },
    request,
  );
}

/** Issues a user certificate from the client CA. Fails like {@link issueNode}. */
export function issueUser(request: Keyless<UserRequest>): IssuedWithKey;
export function issueUser(request: UserRequest): IssuedCertificate;
export function issueUser(request: UserRequest): IssuedCertificate {
  const { cluster, name } = request;
  return issueLeaf(
    {
      kind: 'client',
      lifetime: userLifetime,
      purposes: [oidClientAuth],
      commonName: name,
      uri: certificateUriOf({ kind: 'user', cluster, name }),
      hosts: [],
    },
    request,
  );
}
