// The authority directory as `init` and `admit` use it: this is the process that holds the CA's
// key; no server ever opens it.

import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import {
  type AuthorityDirectory,
  certificatePath,
  openAuthorityDirectory,
  signingAuthority,
  stateOf,
  trustText,
} from '#certs-tool/ca/directory.ts';
import { issueFor } from '#certs-tool/ca/issuance.ts';
import { stageOf } from '#certs-tool/ca/rotation.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { validateCsr } from '#certs-tool/pki/csr.ts';
import { diskFiles, type Machine, readStandardInput } from '#certs-tool/system.ts';
import { parseCertificates } from '#certs-tool/x509/certificate.ts';
import { keyPinOf } from '#certs-tool/x509/key-pair.ts';
import type { CommandInput, CommandOption } from '#cli/command.ts';
import { CodedError } from '#errors.ts';
import { nodeNameFrom } from '#identity/node-name.ts';
import type { SignedCertificates, SignRequest } from '#server/admin/admin-rpc.ts';
import { loopbackHosts } from './certified-hosts.ts';

/** This machine, as the certificate tool wants it. */
export const authorityMachine: Machine = {
  files: diskFiles,
  now: () => new Date(),
  randomBytes,
  standardInput: readStandardInput,
  isAlive: (pid) => pid === process.pid,
  pid: process.pid,
};

/** For keys that are not sealed. */
export const noPassphrase = (): string => {
  throw new CodedError('certificate_invalid', 'the CA key is under a passphrase', {
    hint: 'Give it with --passphrase-file FILE, or with --passphrase-file - on standard input.',
  });
};

/** @throws CodedError `config_invalid` when there is no authority here */
export const openAuthority = (path: string): AuthorityDirectory =>
  openAuthorityDirectory(path, authorityMachine);

/**
 * Opens both CA keys and forgets them again, so that a wrong passphrase is told before a token is
 * handed out.
 *
 * @throws CodedError `certificate_invalid`
 */
export const requireKeys = (directory: AuthorityDirectory, passphrase = noPassphrase): void => {
  for (const kind of ['peer', 'client'] as const) {
    signingAuthority(
      directory,
      kind,
      stateOf(directory, kind).issuing,
      passphrase,
      authorityMachine,
    );
  }
};

const rotating = (kind: AuthorityKind, where = ''): CodedError =>
  new CodedError('config_invalid', `the ${kind} CA is being rotated: nobody can be admitted`, {
    hint: `Finish the rotation first; where it stands: stockade-certs rotate --kind ${kind} --status${where}`,
  });

/**
 * A token pins one CA, and the node that answers must have a certificate of it: during a rotation
 * the joining node would take the true node for somebody in its place.
 *
 * @throws CodedError `config_invalid` while one of the CAs is being rotated
 */
export const requireSettled = (directory: AuthorityDirectory): void => {
  for (const kind of ['peer', 'client'] as const) {
    if (stageOf(stateOf(directory, kind)) !== 'settled') {
      throw rotating(kind, ` --authority ${directory.path}`);
    }
  }
};

/** The same, by the CA certificates that came with what was signed elsewhere: two are trusted. */
export const requireSettledTrust = (kind: AuthorityKind, trust: string): void => {
  if (parseCertificates(trust).length > 1) throw rotating(kind);
};

/** What tokens pin: the public key of the peer CA that signs. */
export const authorityPin = (directory: AuthorityDirectory): string => {
  const { issuing } = stateOf(directory, 'peer');
  return keyPinOf(diskFiles.readText(certificatePath(directory.path, 'peer', issuing)));
};

const refused = (name: string, why: string): CodedError =>
  new CodedError('certificate_invalid', `the request of ${name} is not signed: ${why}`, {
    hint: 'Whoever sent it has the token but not this program; make a new token.',
  });

/**
 * Signs for a joining node. Of its requests only the public keys are taken: the hosts come from
 * `certifiedHosts`, everything else is the profile's.
 *
 * @throws CodedError `certificate_invalid` when a request asks for more than it may
 */
export const signJoiningNode = (
  directory: AuthorityDirectory,
  wanted: Pick<SignRequest, 'name' | 'peerRequest' | 'httpsRequest' | 'keyPin'>,
  hosts: readonly string[],
  passphrase = noPassphrase,
): SignedCertificates => {
  const node = { kind: 'node', name: nodeNameFrom(wanted.name) } as const;
  const https = { kind: 'https', name: hosts[0] ?? '' } as const;
  const peer = validateCsr(wanted.peerRequest, node, directory.cluster);
  if (peer.kind === 'refused') throw refused(wanted.name, peer.why);
  if (peer.keyPin !== wanted.keyPin) {
    throw refused(wanted.name, 'it is for another key than the one that was proved');
  }
  const api = validateCsr(wanted.httpsRequest, https, directory.cluster);
  if (api.kind === 'refused') throw refused(wanted.name, api.why);
  const wish = { validDays: undefined, passphrase };
  const issued = issueFor(
    node,
    { ...wish, hosts, publicKey: peer.publicKey },
    directory,
    authorityMachine,
  );
  const httpsHosts = [...new Set([...hosts, ...loopbackHosts])];
  const issuedApi = issueFor(
    https,
    { ...wish, hosts: httpsHosts, publicKey: api.publicKey },
    directory,
    authorityMachine,
  );
  return {
    peerCertificate: issued.certificate,
    peerCa: trustText(directory, 'peer', authorityMachine),
    httpsCertificate: issuedApi.certificate,
    clientCa: trustText(directory, 'client', authorityMachine),
  };
};

// The passphrase of CA keys: from a file that only its owner reads, or from standard input. Never
// an argument and never the environment, where others could see it.

/** Gives the passphrase, every time the same. */
export type Passphrase = () => string;

/** The option. */
export const passphraseOption: CommandOption = {
  name: 'passphrase-file',
  kind: 'text',
  value: 'FILE',
  standard: '',
  meaning: 'file with the passphrase of the CA keys (mode 0600), - for standard input',
};

/**
 * The passphrase that was given; undefined when none was. Read at once: standard input only once,
 * and a file that cannot be read is told before anything is done.
 *
 * @throws CodedError `usage`, `file_permissions`
 */
export const passphraseFrom = (input: CommandInput): Passphrase | undefined => {
  if (!input.given('passphrase-file')) return undefined;
  const path = input.text('passphrase-file');
  if (path === '-' && input.on('confirm')) {
    throw new CodedError('usage', 'standard input cannot both hold the passphrase and confirm', {
      hint: 'Put the passphrase into a file of mode 0600 and name that.',
    });
  }
  const text = path === '-' ? readStandardInput() : diskFiles.readSecret(resolve(path));
  const passphrase = text.replace(/\r?\n$/, '');
  return () => passphrase;
};
