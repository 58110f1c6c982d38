// Issues for a holder out of an authority folder: picks the authority and its generation, signs,
// writes the certificate down, hands it out. The one way by which this program issues.

import { join } from 'node:path';
import type { Machine } from '#certs-tool/commands/command.ts';
import {
  type Issued,
  type IssueRequest,
  issueHttps,
  issueNode,
  issueUser,
} from '#certs-tool/pki/authority.ts';
import { authorityKindOf, type Holder, holderText } from '#certs-tool/pki/holder.ts';
import { alreadyExists, type NewFile, publicMode, secretMode } from '#certs-tool/system.ts';
import { type CertificateView, certificateFrom } from '#certs-tool/x509/certificate.ts';
import { keyPinOf } from '#certs-tool/x509/key-pair.ts';
import { type AuthorityFolder, signingAuthority, stateOf, trustName } from './directory.ts';
import { recordIssued } from './inventory.ts';

/** What is asked for besides the holder. */
export interface Wish {
  /** None for a user. */
  readonly hosts: readonly string[];
  readonly validDays: number | undefined;
  /** The holder's own key (SPKI PEM); undefined for a new one. */
  readonly publicKey: string | undefined;
  /** Called only when the authority's key is sealed. */
  readonly passphrase: () => string;
}

/** A certificate, its key if one was made, and what the certificate says. */
export interface IssuedFor extends Issued {
  readonly view: CertificateView;
  readonly keyPin: string;
}

const issue = (holder: Holder, hosts: readonly string[], request: IssueRequest): Issued => {
  switch (holder.kind) {
    case 'node':
      return issueNode({ ...request, name: holder.name, hosts });
    case 'user':
      return issueUser({ ...request, name: holder.name });
    case 'https':
      return issueHttps({ ...request, hosts });
  }
};

/** @throws CodedError as issueNode, and `config_invalid` when the folder lacks the authority */
export const issueFor = (
  holder: Holder,
  wish: Wish,
  folder: AuthorityFolder,
  machine: Machine,
): IssuedFor => {
  const kind = authorityKindOf(holder);
  const { issuing } = stateOf(folder, kind);
  const issued = issue(holder, wish.hosts, {
    authority: signingAuthority(folder, kind, issuing, wish.passphrase, machine),
    cluster: folder.cluster,
    now: machine.now(),
    randomBytes: machine.randomBytes,
    ...(wish.validDays === undefined ? {} : { validDays: wish.validDays }),
    ...(wish.publicKey === undefined ? {} : { publicKey: wish.publicKey }),
  });
  const view = certificateFrom(issued.certificate);
  const keyPin = keyPinOf(issued.certificate);
  const { serial, notAfter, extensions } = view;
  recordIssued(
    folder,
    {
      serial,
      holder: holderText(holder),
      kind,
      generation: issuing,
      hosts: extensions.hosts,
      notAfter,
      keyPin,
    },
    machine,
  );
  return { ...issued, view, keyPin };
};

// The names of a holder's files in its folder, and how they get there.

/** Paths of a holder's files in `folder`. */
export interface LeafPaths {
  readonly certificate: string;
  readonly key: string;
  readonly request: string;
  readonly trust: string;
}

const baseName = ({ kind, name }: Holder): string => (kind === 'user' ? `user.${name}` : kind);

/** `node.crt`, `https.crt`, `user.NAME.crt` and their companions. */
export const leafPaths = (folder: string, holder: Holder): LeafPaths => {
  const base = join(folder, baseName(holder));
  return {
    certificate: `${base}.crt`,
    key: `${base}.key`,
    request: `${base}.csr`,
    trust: join(folder, trustName(authorityKindOf(holder))),
  };
};

/** Where a holder's files go unless told otherwise. */
export const defaultFolder = ({ name }: Holder): string => join('certs', name);

/** What a holder gets. */
export interface LeafTexts {
  readonly certificate: string;
  /** Undefined when the holder has its key already. */
  readonly key: string | undefined;
  readonly trust: string;
}

/**
 * Creates a holder's files, none of which may exist; a trust file that is there stays as it is.
 *
 * @returns advice when that trust file differs from the one that would have been written
 * @throws CodedError `already_exists`
 */
export const createLeafFiles = (
  paths: LeafPaths,
  { certificate, key, trust }: LeafTexts,
  { files }: Machine,
): readonly string[] => {
  const there = files.stateOf(paths.trust) !== undefined;
  const made: (NewFile | undefined)[] = [
    key === undefined ? undefined : { path: paths.key, text: key, mode: secretMode },
    { path: paths.certificate, text: certificate, mode: publicMode },
    there ? undefined : { path: paths.trust, text: trust, mode: publicMode },
  ];
  files.createAll(made.filter((file) => file !== undefined));
  return there && files.readText(paths.trust) !== trust
    ? [`${paths.trust} was there and stays; it differs from the authority's`]
    : [];
};

/**
 * @throws CodedError `already_exists` when key or certificate is there: asked before one is
 * issued
 */
export const refuseExistingLeaf = (
  { key, certificate }: LeafPaths,
  withKey: boolean,
  { files }: Machine,
): void => {
  const taken = (withKey ? [key, certificate] : [certificate]).find(
    (path) => files.stateOf(path) !== undefined,
  );
  if (taken !== undefined) throw alreadyExists(taken);
};
