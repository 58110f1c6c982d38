// Issues certificates from an authority directory, records them in the inventory and writes the
// holder's files.

import { join } from 'node:path';
import {
  type IssuedCertificate,
  type IssueRequest,
  issueHttps,
  issueNode,
  issueUser,
} from '#certs-tool/pki/authority.ts';
import { authorityKindOf, formatHolder, type Holder } from '#certs-tool/pki/holder.ts';
import {
  alreadyExistsError,
  type Machine,
  type NewFile,
  publicMode,
  secretMode,
} from '#certs-tool/system.ts';
import { type ParsedCertificate, parseCertificate } from '#certs-tool/x509/certificate.ts';
import { keyPinOf } from '#certs-tool/x509/key-pair.ts';
import {
  type AuthorityDirectory,
  authorityState,
  loadSigningAuthority,
  trustName,
} from './directory.ts';
import { recordIssued } from './inventory.ts';

export interface IssueOptions {
  /** Empty for a user. */
  readonly hosts: readonly string[];
  readonly validDays: number | undefined;
  /** The holder's public key as SPKI PEM. Undefined generates a key pair. */
  readonly publicKey: string | undefined;
  /** Called only if the CA key is sealed. */
  readonly passphrase: () => string;
}

export interface RecordedCertificate extends IssuedCertificate {
  readonly cert: ParsedCertificate;
  readonly keyPin: string;
}

const issue = (
  holder: Holder,
  hosts: readonly string[],
  request: IssueRequest,
): IssuedCertificate => {
  switch (holder.kind) {
    case 'node':
      return issueNode({ ...request, name: holder.name, hosts });
    case 'user':
      return issueUser({ ...request, name: holder.name });
    case 'https':
      return issueHttps({ ...request, hosts });
  }
};

/**
 * Signs a certificate with the current generation of the holder's CA and records it.
 *
 * @throws CodedError like {@link issueNode}, or `config_invalid` if the CA is missing
 */
export const issueAndRecord = (
  holder: Holder,
  issueOptions: IssueOptions,
  directory: AuthorityDirectory,
  machine: Machine,
): RecordedCertificate => {
  const kind = authorityKindOf(holder);
  const { issuing } = authorityState(directory, kind);
  const issued = issue(holder, issueOptions.hosts, {
    authority: loadSigningAuthority(directory, kind, issuing, issueOptions.passphrase, machine),
    cluster: directory.cluster,
    now: machine.now(),
    randomBytes: machine.randomBytes,
    ...(issueOptions.validDays === undefined ? {} : { validDays: issueOptions.validDays }),
    ...(issueOptions.publicKey === undefined ? {} : { publicKey: issueOptions.publicKey }),
  });
  const cert = parseCertificate(issued.certificate);
  const keyPin = keyPinOf(issued.certificate);
  const { serial, notAfter, extensions } = cert;
  recordIssued(
    directory,
    {
      serial,
      holder: formatHolder(holder),
      kind,
      generation: issuing,
      hosts: extensions.hosts,
      notAfter,
      keyPin,
    },
    machine,
  );
  return { ...issued, cert, keyPin };
};

export interface LeafPaths {
  readonly certificate: string;
  readonly key: string;
  readonly request: string;
  readonly trust: string;
}

const baseName = ({ kind, name }: Holder): string => (kind === 'user' ? `user.${name}` : kind);

/** The paths of `node.crt`, `https.crt` or `user.NAME.crt` and the related files. */
export const leafPaths = (directory: string, holder: Holder): LeafPaths => {
  const base = join(directory, baseName(holder));
  return {
    certificate: `${base}.crt`,
    key: `${base}.key`,
    request: `${base}.csr`,
    trust: join(directory, trustName(authorityKindOf(holder))),
  };
};

export const defaultDirectory = ({ name }: Holder): string => join('certs', name);

export interface LeafPems {
  readonly certificate: string;
  /** Undefined if the holder already has its key. */
  readonly key: string | undefined;
  readonly trust: string;
}

/**
 * Creates the key, certificate and trust file. An existing trust file is kept.
 *
 * @returns a warning if the existing trust file is out of date
 * @throws CodedError `already_exists` if the key or certificate exists
 */
export const createLeafFiles = (
  paths: LeafPaths,
  { certificate, key, trust }: LeafPems,
  { files }: Machine,
): readonly string[] => {
  const trustExists = files.status(paths.trust) !== undefined;
  const newFiles: (NewFile | undefined)[] = [
    key === undefined ? undefined : { path: paths.key, text: key, mode: secretMode },
    { path: paths.certificate, text: certificate, mode: publicMode },
    trustExists ? undefined : { path: paths.trust, text: trust, mode: publicMode },
  ];
  files.createAll(newFiles.filter((file) => file !== undefined));
  return trustExists && files.readText(paths.trust) !== trust
    ? [`kept the existing ${paths.trust}, which differs from the CA's trust file`]
    : [];
};

/**
 * Call this before issuing, to avoid recording a certificate that cannot be written.
 *
 * @throws CodedError `already_exists`
 */
export const refuseExistingLeaf = (
  { key, certificate }: LeafPaths,
  withKey: boolean,
  { files }: Machine,
): void => {
  const existing = (withKey ? [key, certificate] : [certificate]).find(
    (path) => files.status(path) !== undefined,
  );
  if (existing !== undefined) throw alreadyExistsError(existing);
};
