// Creates CA generations: the first ones of a new authority directory, and their successors during
// a rotation.
import { SafetyCheckError } from '#certs-tool/messages.ts';
import {
  type Authority,
  type AuthorityKind,
  authorityIdentityOf,
  createAuthority,
} from '#certs-tool/pki/authority.ts';
import { type Machine, publicMode, secretMode } from '#certs-tool/system.ts';
import { parseCertificates } from '#certs-tool/x509/certificate.ts';
import { CodedError } from '#errors.ts';
import { type ClusterId, clusterIdFromBytes } from '#identity/names.ts';
import {
  type AuthorityDirectory,
  certificatePath,
  isAuthorityDirectory,
  keyPath,
  openAuthorityDirectory,
  requirePrivate,
  saveStates,
  trustPath,
  withLock,
} from './directory.ts';
import { readIssued } from './inventory.ts';

export interface AuthorityDirectoryOptions {
  readonly path: string;
  /** Normally both CAs, unless the client CA is kept in a separate directory. */
  readonly kinds: readonly AuthorityKind[];
  /** Defaults to the directory's existing cluster ID, or else a random one. */
  readonly cluster?: ClusterId;
  readonly validDays?: number;
  readonly passphrase?: string;
}

const openExistingDirectory = (options: AuthorityDirectoryOptions, machine: Machine) => {
  if (!isAuthorityDirectory(options.path, machine)) return undefined;
  const directory = openAuthorityDirectory(options.path, machine);
  const existing = options.kinds.find((kind) => directory.states[kind] !== undefined);
  if (existing !== undefined) {
    throw new SafetyCheckError(
      `${options.path} already contains a ${existing} CA for cluster ${directory.cluster}`,
      'replace it with `stockade-certs rotate`, or choose another directory with --authority',
    );
  }
  if (options.cluster !== undefined && options.cluster !== directory.cluster) {
    throw new SafetyCheckError(
      `${options.path} belongs to cluster ${directory.cluster}`,
      'omit --cluster, or choose another directory with --authority',
    );
  }
  return directory;
};

/**
 * Creates the requested CAs. Input is validated before the directory is created.
 *
 * @throws SafetyCheckError if one of the CAs exists
 * @throws CodedError `file_permissions` if other users can access the directory
 */
export const createAuthorityDirectory = (
  options: AuthorityDirectoryOptions,
  machine: Machine,
): AuthorityDirectory => {
  const { path, kinds, validDays, passphrase } = options;
  const { files } = machine;
  const directoryExists = files.status(path)?.kind === 'directory';
  if (directoryExists) requirePrivate(path, machine);
  const existing = directoryExists ? openExistingDirectory(options, machine) : undefined;
  const cluster =
    existing?.cluster ?? options.cluster ?? clusterIdFromBytes(machine.randomBytes(16));
  const authorities = kinds.map((kind) => {
    const request = { kind, generation: 1, validDays, passphrase };
    return { request, authority: createGeneration(cluster, request, machine) };
  });
  files.ensureDirectory(path);
  requirePrivate(path, machine);
  return withLock(path, machine, () => {
    // Check again under the lock: another process may have created the CA.
    const current = openExistingDirectory({ ...options, cluster }, machine);
    const directory = current ?? { path, cluster, states: {} };
    for (const { request, authority } of authorities)
      writeGeneration(directory, request, authority, machine);
    const initialState = { issuing: 1, trusted: [1], latest: 1, crlNumber: 0 };
    return saveStates(
      directory,
      Object.fromEntries(kinds.map((kind) => [kind, initialState])),
      machine,
    );
  });
};

export interface GenerationRequest {
  readonly kind: AuthorityKind;
  readonly generation: number;
  readonly validDays: number | undefined;
  readonly passphrase: string | undefined;
}

/**
 * Generates a CA key and certificate in memory.
 *
 * @throws CodedError `config_invalid` for an invalid lifetime or passphrase
 */
export const createGeneration = (
  cluster: ClusterId,
  { kind, generation, validDays, passphrase }: GenerationRequest,
  { now, randomBytes }: Machine,
): Authority =>
  createAuthority({
    kind,
    cluster,
    generation,
    now: now(),
    randomBytes,
    ...(validDays === undefined ? {} : { validDays }),
    ...(passphrase === undefined ? {} : { passphrase }),
  });

/** Consults the trust file and the inventory, because the state file may be an old copy. */
const isInUse = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  generation: number,
  machine: Machine,
): boolean => {
  const path = trustPath(directory.path, kind);
  const trusted =
    machine.files.status(path) === undefined ? [] : parseCertificates(machine.files.readText(path));
  const matches = (identity: { kind: AuthorityKind; generation: number } | undefined): boolean =>
    identity?.kind === kind && identity.generation === generation;
  return (
    trusted.map(authorityIdentityOf).some(matches) || readIssued(directory, machine).some(matches)
  );
};

const removeLeftoverFiles = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  generation: number,
  machine: Machine,
): void => {
  const { files } = machine;
  const leftovers = [keyPath, certificatePath]
    .map((pathOf) => pathOf(directory.path, kind, generation))
    .filter((path) => files.status(path) !== undefined);
  if (leftovers.length === 0) return;
  if (isInUse(directory, kind, generation, machine)) {
    throw new CodedError(
      'already_exists',
      `${leftovers[0]} has been used but is not listed in authority.json`,
      { hint: 'restore authority.json, or the whole directory, from the latest backup' },
    );
  }
  for (const path of leftovers) files.remove(path);
};

/**
 * Writes a generation's files, replacing unused ones left by an interrupted command. The caller
 * must hold the lock and save the state afterwards.
 *
 * @throws CodedError `already_exists` if that generation has been used
 */
export const writeGeneration = (
  directory: AuthorityDirectory,
  { kind, generation }: Pick<GenerationRequest, 'kind' | 'generation'>,
  { key, certificate }: Authority,
  machine: Machine,
): void => {
  removeLeftoverFiles(directory, kind, generation, machine);
  machine.files.createAll([
    { path: keyPath(directory.path, kind, generation), text: key, mode: secretMode },
    {
      path: certificatePath(directory.path, kind, generation),
      text: certificate,
      mode: publicMode,
    },
  ]);
};
