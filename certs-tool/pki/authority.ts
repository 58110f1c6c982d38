// The two certificate authorities of a cluster: the peer CA signs nodes, the client CA signs
// HTTPS servers and users. Two separate roots, so that neither kind can ever pass for the other.
// Pure functions over PEM texts: no files, no network.

import { createPrivateKey, type KeyObject, randomBytes } from 'node:crypto';
import {
  authorityName,
  buildCertificate,
  type CertificateView,
  certificateFrom,
  leafName,
  newSerial,
} from '#certs-tool/x509/certificate.ts';
import { copyOf } from '#certs-tool/x509/der.ts';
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
import { type Host, hostsFrom } from '#certs-tool/x509/host.ts';
import { keyIdOf, newKeyPair, privateKeyFrom, publicKeyFrom } from '#certs-tool/x509/key-pair.ts';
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
import { type ClusterId, clusterIdFrom } from '#identity/cluster-id.ts';
import type { NodeName } from '#identity/node-name.ts';
import type { UserName } from '#identity/user-name.ts';
import { isSealedKey, sealKey } from './sealed-key.ts';

/** Which of the two authorities. */
export type AuthorityKind = 'peer' | 'client';

/**
 * An authority as PEM texts: its certificate and its key (PKCS#8, or sealed under a passphrase).
 */
export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

/** What a new authority is made from. */
export interface AuthorityRequest {
  readonly kind: AuthorityKind;
  readonly cluster: ClusterId;
  /** 1 for the first; each successor counts one up and shows it in its name. */
  readonly generation?: number;
  /** Default 1825, at most 3650. */
  readonly validDays?: number;
  /** Default: this moment. */
  readonly now?: Date;
  /** When given, the key comes back sealed (docs/formats/sealed-key.md). */
  readonly passphrase?: string;
  readonly randomBytes?: RandomBytes;
}

/** An authority that has been read and checked, ready to sign. */
export interface OpenAuthority {
  readonly view: CertificateView;
  readonly key: KeyObject;
  readonly keyId: Buffer;
}

/** What an authority's certificate says it is. */
export interface AuthorityIdentity {
  readonly kind: AuthorityKind;
  readonly cluster: ClusterId;
  readonly generation: number;
}

/**
 * A new authority: P-256, five years, CA:TRUE with path length 0, signs itself.
 *
 * @throws CodedError `config_invalid` when the lifetime is out of bounds
 */
export const createAuthority = (request: AuthorityRequest): Authority => {
  const { kind, cluster, generation = 1, now = new Date(), passphrase } = request;
  const random = request.randomBytes ?? randomBytes;
  const name = authorityName(cluster, `${cluster} ${kind} CA g${generation}`);
  const { key, publicKey } = newKeyPair();
  const life = lifetimeMs(authorityLifetime, request.validDays, random);
  const certificate = buildCertificate(
    {
      serial: newSerial(random),
      issuer: name,
      notBefore: new Date(now.getTime() - backdateMs),
      notAfter: new Date(now.getTime() + life),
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

/** Who an authority is by its certificate's name, or undefined when it is none of this product. */
export const authorityIdentityOf = (view: CertificateView): AuthorityIdentity | undefined => {
  const { commonName = '', unit } = view.subject;
  const match = /^([0-9a-f]{32}) (peer|client) CA g([1-9][0-9]{0,5})$/.exec(commonName);
  const [, cluster, kind, generation] = match ?? [];
  if (!view.extensions.authority || cluster === undefined || cluster !== unit) return undefined;
  return {
    kind: kind === 'peer' ? 'peer' : 'client',
    cluster: clusterIdFrom(cluster),
    generation: Number(generation),
  };
};

const invalid = (message: string, hint: string): CodedError =>
  new CodedError('certificate_invalid', message, { hint });

const caKeyFrom = (pem: string): KeyObject => {
  if (!isSealedKey(pem)) return privateKeyFrom(pem);
  throw invalid('the CA key is under a passphrase', 'unseal it first: give its passphrase');
};

/**
 * Reads an authority and checks that it can sign now: a CA of the wanted kind and cluster, within
 * its dates, with the key that belongs to it.
 *
 * @throws CodedError `certificate_invalid` with the reason
 */
export const openAuthority = (
  authority: Authority,
  wanted: { readonly kind: AuthorityKind; readonly cluster: ClusterId },
  now: Date,
): OpenAuthority => {
  const view = certificateFrom(authority.certificate);
  const identity = authorityIdentityOf(view);
  if (identity?.kind !== wanted.kind) {
    throw invalid(
      `this is not a ${wanted.kind} CA`,
      'nodes are signed by the peer CA, others by the client CA',
    );
  }
  if (identity.cluster !== wanted.cluster) {
    throw invalid(`this CA is of cluster ${identity.cluster}`, `use the CA of ${wanted.cluster}`);
  }
  if (now < view.notBefore || now >= view.notAfter) {
    throw invalid(
      'the CA is outside its dates',
      'check the clock; else make a new CA with `rotate`',
    );
  }
  const key = caKeyFrom(authority.key);
  if (!view.certificate.checkPrivateKey(key)) {
    throw invalid('the CA key does not belong to the CA certificate', 'use the pair made together');
  }
  return { view, key, keyId: Buffer.from(view.extensions.keyId ?? '', 'hex') };
};

// Issues certificates by the profile: nodes from the peer CA, HTTPS servers and users from the
// client CA. Pure functions over PEM texts. With `publicKey` the holder keeps its key and only
// the certificate comes back; nothing else of a request is ever taken over.

/** What every certificate is issued from. */
export interface IssueRequest {
  readonly authority: Authority;
  readonly cluster: ClusterId;
  /**
   * Around this many days (see profile.ts for default, bound and spread); never past the CA's
   * end.
   */
  readonly validDays?: number;
  /** Default: this moment. */
  readonly now?: Date;
  /** The holder's public key (PEM, P-256). Without it a key is made and returned. */
  readonly publicKey?: string;
  readonly randomBytes?: RandomBytes;
}

/** A node: `hosts` are the DNS names and IP addresses that other nodes dial. */
export interface NodeRequest extends IssueRequest {
  readonly name: NodeName;
  readonly hosts: readonly string[];
}

/** An HTTPS server: `hosts` are what clients type; the first is the common name. */
export interface HttpsRequest extends IssueRequest {
  readonly hosts: readonly string[];
}

/** A user of the API. */
export interface UserRequest extends IssueRequest {
  readonly name: UserName;
}

/** Certificate and key as PEM; the key is undefined when the request brought a public key. */
export interface Issued {
  readonly certificate: string;
  readonly key: string | undefined;
}

/** Certificate and new key as PEM. */
export interface IssuedWithKey extends Issued {
  readonly key: string;
}

/** Requests without a public key of their own get a key. */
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
    : { publicKey: publicKeyFrom(request.publicKey), key: undefined };

const issueLeaf = (profile: LeafProfile, request: IssueRequest): Issued => {
  const { now = new Date(), cluster } = request;
  const random = request.randomBytes ?? randomBytes;
  const authority = openAuthority(request.authority, { kind: profile.kind, cluster }, now);
  const life = lifetimeMs(profile.lifetime, request.validDays, random);
  const end = Math.min(now.getTime() + life, authority.view.notAfter.getTime());
  const { publicKey, key } = holderKey(request);
  const certificate = buildCertificate(
    {
      serial: newSerial(random),
      issuer: copyOf(authority.view.subject.node),
      notBefore: new Date(now.getTime() - backdateMs),
      notAfter: new Date(end),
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
 * A node's certificate, from the peer CA: URI, hosts, serverAuth and clientAuth.
 *
 * @throws CodedError `certificate_invalid` when the authority or the public key cannot be used;
 * `config_invalid` when a host or the lifetime is refused
 */
export function issueNode(request: Keyless<NodeRequest>): IssuedWithKey;
export function issueNode(request: NodeRequest): Issued;
export function issueNode(request: NodeRequest): Issued {
  const { cluster, name, hosts } = request;
  return issueLeaf(
    {
      kind: 'peer',
      lifetime: nodeLifetime,
      purposes: [oidServerAuth, oidClientAuth],
      commonName: name,
      uri: certificateUriOf({ kind: 'node', cluster, name }),
      hosts: hostsFrom(hosts),
    },
    request,
  );
}

/**
 * An HTTPS server's certificate, from the client CA: hosts, serverAuth, no identity URI.
 *
 * @throws CodedError as {@link issueNode}
 */
export function issueHttps(request: Keyless<HttpsRequest>): IssuedWithKey;
export function issueHttps(request: HttpsRequest): Issued;
export function issueHttps(request: HttpsRequest): Issued {
  const hosts = hostsFrom(request.hosts);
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

/**
 * A user's certificate, from the client CA: URI, clientAuth, no host.
 *
 * @throws CodedError as {@link issueNode}
 */
export function issueUser(request: Keyless<UserRequest>): IssuedWithKey;
export function issueUser(request: UserRequest): Issued;
export function issueUser(request: UserRequest): Issued {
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
