// The authority directory (docs/internals/formats/authority-directory.md) stores the certificate
// and key of each CA generation, and records which generations issue and are trusted. It should be
// kept off the servers.

import { join } from 'node:path';
import { SafetyCheckError } from '#certs-tool/messages.ts';
import {
  type Authority,
  type AuthorityKind,
  authorityIdentityOf,
} from '#certs-tool/pki/authority.ts';
import { isSealedKey, unsealKey } from '#certs-tool/pki/sealed-key.ts';
import { type Machine, type NewFile, publicMode, secretMode } from '#certs-tool/system.ts';
import { type ParsedCertificate, parseCertificate } from '#certs-tool/x509/certificate.ts';
import { CodedError } from '#errors.ts';
import { type ClusterId, clusterIdFrom } from '#identity/names.ts';

export interface AuthorityState {
  /** The generation that signs new certificates. */
  readonly issuing: number;
  /** Trusted generations in ascending order: one, or two during a rotation. */
  readonly trusted: readonly number[];
  /** The highest generation ever created. */
  readonly latest: number;
  /** The number of the last CRL, or 0. */
  readonly crlNumber: number;
}

export interface AuthorityDirectory {
  readonly path: string;
  readonly cluster: ClusterId;
  readonly states: Readonly<Partial<Record<AuthorityKind, AuthorityState>>>;
}

const version = 1;
const generationMax = 99_999;

const statePath = (path: string): string => join(path, 'authority.json');

export const certificatePath = (path: string, kind: AuthorityKind, generation: number): string =>
  join(path, `${kind}-ca.g${generation}.crt`);
export const keyPath = (path: string, kind: AuthorityKind, generation: number): string =>
  join(path, `${kind}-ca.g${generation}.key`);
/** The bundle of trusted CA certificates that is distributed to servers and clients. */
export const trustPath = (path: string, kind: AuthorityKind): string => join(path, trustName(kind));
export const trustName = (kind: AuthorityKind): string => `${kind}-ca.crt`;

const isGeneration = (value: unknown): value is number =>
  Number.isSafeInteger(value) && Number(value) >= 1 && Number(value) <= generationMax;

const parseAuthorityState = (value: unknown): AuthorityState | undefined => {
  if (typeof value !== 'object' || value === null) return undefined;
  const { issuing, trusted, latest, crlNumber }: Record<string, unknown> = { ...value };
  if (!isGeneration(issuing) || !isGeneration(latest) || !Array.isArray(trusted)) return undefined;
  const generations = trusted.filter(isGeneration);
  const valid = generations.length === trusted.length && generations.includes(issuing);
  if (!valid || generations.length > 2 || !Number.isSafeInteger(crlNumber)) return undefined;
  return { issuing, trusted: generations, latest, crlNumber: Number(crlNumber) };
};

const parseState = (path: string, text: string): AuthorityDirectory => {
  const corruptError = new CodedError(
    'config_invalid',
    `${statePath(path)} is corrupt or has an unsupported version`,
    {
      hint: 'restore the file from a backup',
    },
  );
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw corruptError;
  }
  if (typeof value !== 'object' || value === null) throw corruptError;
  const { version: fileVersion, cluster, peer, client }: Record<string, unknown> = { ...value };
  if (fileVersion !== version || typeof cluster !== 'string') throw corruptError;
  const [peerState, clientState] = [peer, client].map(parseAuthorityState);
  if ((peer !== undefined && !peerState) || (client !== undefined && !clientState))
    throw corruptError;
  return {
    path,
    cluster: clusterIdFrom(cluster),
    states: {
      ...(peerState === undefined ? {} : { peer: peerState }),
      ...(clientState === undefined ? {} : { client: clientState }),
    },
  };
};

/** @throws CodedError `file_permissions` if other users can access the directory */
export const requirePrivate = (path: string, { files }: Machine): void => {
  if (((files.status(path)?.mode ?? 0) & 0o077) !== 0) {
    throw new CodedError('file_permissions', `${path} is accessible to other users`, {
      hint: `run \`chmod 700 ${path}\``,
    });
  }
};

export const isAuthorityDirectory = (path: string, { files }: Machine): boolean =>
  files.status(path) !== undefined && files.status(statePath(path)) !== undefined;

/**
 * Reads the state of an authority directory.
 *
 * @throws CodedError `config_invalid` if it is missing or corrupt, `file_permissions` if other
 *   users can access it
 */
export const openAuthorityDirectory = (path: string, machine: Machine): AuthorityDirectory => {
  const { files } = machine;
  if (!isAuthorityDirectory(path, machine)) {
    throw new CodedError('config_invalid', `${path} is not an authority directory`, {
      hint: "pass the cluster's authority directory with --authority DIR (`stockade init` creates it in the node directory); use `stockade-certs ca new` only for a new cluster",
    });
  }
  requirePrivate(path, machine);
  return parseState(path, files.readText(statePath(path)));
};

/**
 * The state of one CA.
 *
 * @throws CodedError `config_invalid` if the directory does not contain it
 */
export const authorityState = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
): AuthorityState => {
  const state = directory.states[kind];
  if (state !== undefined) return state;
  throw new CodedError('config_invalid', `${directory.path} contains no ${kind} CA`, {
    hint: `create it with \`stockade-certs ca new --kind ${kind}\`, or use another directory`,
  });
};

const formatState = ({ cluster, states }: AuthorityDirectory): string =>
  `${JSON.stringify({ version, cluster, ...states }, undefined, 2)}\n`;

const readGenerationPem = (
  { path }: AuthorityDirectory,
  kind: AuthorityKind,
  generation: number,
  { files }: Machine,
): string => files.readText(certificatePath(path, kind, generation));

/** The trusted certificates of one CA as a PEM bundle, newest first. */
export const readTrustBundle = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  machine: Machine,
): string =>
  authorityState(directory, kind)
    .trusted.toReversed()
    .map((generation) => readGenerationPem(directory, kind, generation, machine))
    .join('');

const trustFile = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  machine: Machine,
): NewFile => ({
  path: trustPath(directory.path, kind),
  text: readTrustBundle(directory, kind, machine),
  mode: publicMode,
});

/** Saves CA states and regenerates their trust files. */
export const saveStates = (
  directory: AuthorityDirectory,
  states: AuthorityDirectory['states'],
  machine: Machine,
): AuthorityDirectory => {
  const next = { ...directory, states: { ...directory.states, ...states } };
  const changed = (['peer', 'client'] as const).filter((kind) => states[kind] !== undefined);
  // The state is replaced first because the trust files can be rebuilt from it.
  machine.files.replaceAll([
    { path: statePath(directory.path), text: formatState(next), mode: secretMode },
    ...changed.map((kind) => trustFile(next, kind, machine)),
  ]);
  return next;
};

export const saveState = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  state: AuthorityState,
  machine: Machine,
): AuthorityDirectory => saveStates(directory, { [kind]: state }, machine);

/** Rebuilds a trust file that a crash left inconsistent with the state. */
export const repairTrustFile = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  machine: Machine,
): void => {
  const { files } = machine;
  const file = trustFile(directory, kind, machine);
  const upToDate = files.status(file.path) !== undefined && files.readText(file.path) === file.text;
  if (!upToDate) files.replace(file);
};

export const readGeneration = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  generation: number,
  machine: Machine,
): ParsedCertificate => parseCertificate(readGenerationPem(directory, kind, generation, machine));

/**
 * Loads a generation's certificate and decrypted key.
 *
 * @param passphrase called only if the key is sealed
 * @throws CodedError `certificate_invalid` if the passphrase is wrong
 */
export const loadSigningAuthority = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  generation: number,
  passphrase: () => string,
  machine: Machine,
): Authority => {
  const key = machine.files.readSecret(keyPath(directory.path, kind, generation));
  return {
    certificate: readGenerationPem(directory, kind, generation, machine),
    key: isSealedKey(key) ? unsealKey(key, passphrase()) : key,
  };
};

/** Finds the generation that signed a certificate, including retired generations. */
export const findIssuer = (
  cert: ParsedCertificate,
  directory: AuthorityDirectory,
  machine: Machine,
): { readonly kind: AuthorityKind; readonly generation: number } | undefined => {
  for (const kind of ['peer', 'client'] as const) {
    for (let generation = directory.states[kind]?.latest ?? 0; generation > 0; generation--) {
      const issuer = readGeneration(directory, kind, generation, machine);
      const identity = authorityIdentityOf(issuer);
      const matches = identity?.kind === kind && identity.generation === generation;
      if (matches && cert.certificate.checkIssued(issuer.certificate)) {
        if (cert.certificate.verify(issuer.certificate.publicKey)) return { kind, generation };
      }
    }
  }
  return undefined;
};

/**
 * Runs `action` with the directory locked, so that a CRL cannot miss a concurrent revocation. A
 * lock left by a dead process is taken over.
 *
 * @throws SafetyCheckError if another process holds the lock
 */
export const withLock = <Value>(path: string, machine: Machine, action: () => Value): Value => {
  const { files, isAlive, pid } = machine;
  const lock = join(path, 'lock');
  if (files.status(lock) !== undefined) {
    const ownerPid = Number(files.readText(lock));
    if (Number.isSafeInteger(ownerPid) && ownerPid > 0 && isAlive(ownerPid)) {
      throw new SafetyCheckError(
        `${path} is locked by process ${ownerPid}`,
        'wait for it to finish and try again',
      );
    }
    files.remove(lock);
  }
  files.createAll([{ path: lock, text: `${pid}\n`, mode: secretMode }]);
  try {
    return action();
  } finally {
    files.remove(lock);
  }
};
