// Access to the CAs for `init` and `admit`. Only these commands hold the CA keys; a server process
// never opens them.

import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { Option } from '@commander-js/extra-typings';
import {
  type AuthorityDirectory,
  authorityState,
  certificatePath,
  loadSigningAuthority,
  openAuthorityDirectory,
  readTrustBundle,
} from '#certs-tool/ca/directory.ts';
import { issueAndRecord } from '#certs-tool/ca/issuance.ts';
import { stageOf } from '#certs-tool/ca/rotation.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { validateCsr } from '#certs-tool/pki/csr.ts';
import { diskFiles, type Machine, readStandardInput } from '#certs-tool/system.ts';
import { parseCertificates } from '#certs-tool/x509/certificate.ts';
import { keyPinOf } from '#certs-tool/x509/key-pair.ts';
import { CodedError } from '#errors.ts';
import { nodeNameFrom } from '#identity/names.ts';
import type { SignedCertificates, SignRequest } from '#ipc/admin-rpc.ts';
import { loopbackHosts } from './certified-hosts.ts';

/** The system interface that the certificate tool needs. */
export const authorityMachine: Machine = {
  files: diskFiles,
  now: () => new Date(),
  randomBytes,
  standardInput: readStandardInput,
  isAlive: (pid) => pid === process.pid,
  pid: process.pid,
};

/** The passphrase callback to use when none was given. It is called only for encrypted keys. */
export const noPassphrase = (): string => {
  throw new CodedError('certificate_invalid', 'the CA key is encrypted with a passphrase', {
    hint: 'Give it with --passphrase-file FILE, or with --passphrase-file - on standard input.',
  });
};

/** @throws CodedError `config_invalid` if `path` is not an authority directory */
export const openAuthority = (path: string): AuthorityDirectory =>
  openAuthorityDirectory(path, authorityMachine);

/**
 * Opens both CA keys, so that a wrong passphrase is reported before any token is printed.
 *
 * @throws CodedError `certificate_invalid`
 */
export const requireKeys = (directory: AuthorityDirectory, passphrase = noPassphrase): void => {
  for (const kind of ['peer', 'client'] as const) {
    loadSigningAuthority(
      directory,
      kind,
      authorityState(directory, kind).issuing,
      passphrase,
      authorityMachine,
    );
  }
};

const rotationError = (kind: AuthorityKind, extraOptions = ''): CodedError =>
  new CodedError('config_invalid', `the ${kind} CA is being rotated: nodes cannot be admitted`, {
    hint: `Finish the rotation first. To see its progress: stockade-certs rotate --kind ${kind} --status${extraOptions}`,
  });

/**
 * A token pins one CA. During a rotation the admitting node may have a certificate from the other
 * CA, and the joining node would reject it as an impostor.
 *
 * @throws CodedError `config_invalid` while a CA is being rotated
 */
export const requireNoRotation = (directory: AuthorityDirectory): void => {
  for (const kind of ['peer', 'client'] as const) {
    if (stageOf(authorityState(directory, kind)) !== 'settled') {
      throw rotationError(kind, ` --authority ${directory.path}`);
    }
  }
};

/** Like {@link requireNoRotation}, for a PEM trust bundle: it has two CAs during a rotation. */
export const requireSingleTrustedCa = (kind: AuthorityKind, trust: string): void => {
  if (parseCertificates(trust).length > 1) throw rotationError(kind);
};

/** The pin of the issuing peer CA's public key, as embedded in join tokens. */
export const authorityPin = (directory: AuthorityDirectory): string => {
  const { issuing } = authorityState(directory, 'peer');
  return keyPinOf(diskFiles.readText(certificatePath(directory.path, 'peer', issuing)));
};

const signingError = (name: string, reason: string): CodedError =>
  new CodedError('certificate_invalid', `the request of ${name} is not signed: ${reason}`, {
    hint: 'The request was not created by "stockade join". The token may have leaked; create a new one.',
  });

/**
 * Issues the peer and HTTPS certificates of a joining node. Only the public keys are taken from its
 * CSRs. The hosts come from `certifiedHosts` and all other fields from the profile.
 *
 * @throws CodedError `certificate_invalid` if a CSR is invalid or violates the profile
 */
export const signJoiningNode = (
  directory: AuthorityDirectory,
  request: Pick<SignRequest, 'name' | 'peerRequest' | 'httpsRequest' | 'keyPin'>,
  hosts: readonly string[],
  passphrase = noPassphrase,
): SignedCertificates => {
  const node = { kind: 'node', name: nodeNameFrom(request.name) } as const;
  const https = { kind: 'https', name: hosts[0] ?? '' } as const;
  const peerCsr = validateCsr(request.peerRequest, node, directory.cluster);
  if (peerCsr.kind === 'refused') throw signingError(request.name, peerCsr.message);
  if (peerCsr.keyPin !== request.keyPin) {
    throw signingError(
      request.name,
      'its key differs from the key that the node authenticated with',
    );
  }
  const httpsCsr = validateCsr(request.httpsRequest, https, directory.cluster);
  if (httpsCsr.kind === 'refused') throw signingError(request.name, httpsCsr.message);
  const issueOptions = { validDays: undefined, passphrase };
  const peerIssued = issueAndRecord(
    node,
    { ...issueOptions, hosts, publicKey: peerCsr.publicKey },
    directory,
    authorityMachine,
  );
  const httpsHosts = [...new Set([...hosts, ...loopbackHosts])];
  const httpsIssued = issueAndRecord(
    https,
    { ...issueOptions, hosts: httpsHosts, publicKey: httpsCsr.publicKey },
    directory,
    authorityMachine,
  );
  return {
    peerCertificate: peerIssued.certificate,
    peerCa: readTrustBundle(directory, 'peer', authorityMachine),
    httpsCertificate: httpsIssued.certificate,
    clientCa: readTrustBundle(directory, 'client', authorityMachine),
  };
};

/** Returns the passphrase of the CA keys. */
export type Passphrase = () => string;

export const passphraseOption = new Option(
  '--passphrase-file <FILE>',
  'file with the passphrase of the CA keys (mode 0600), - for standard input',
);

/**
 * Reads `--passphrase-file`, if given. It is read immediately, so that an error is reported before
 * anything changes. Arguments and environment variables are not supported, because other processes
 * can see them.
 *
 * @throws CodedError `usage`, `file_permissions`
 */
export const readPassphraseOption = (options: {
  passphraseFile?: string;
  confirm?: true;
}): Passphrase | undefined => {
  const path = options.passphraseFile;
  if (path === undefined) return undefined;
  if (path === '-' && options.confirm) {
    throw new CodedError(
      'usage',
      'standard input cannot be used for both the passphrase and --confirm',
      {
        hint: 'Put the passphrase in a file with mode 0600 and pass its path.',
      },
    );
  }
  const text = path === '-' ? readStandardInput() : diskFiles.readSecret(resolve(path));
  const passphrase = text.replace(/\r?\n$/, '');
  return () => passphrase;
};
