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

export interface NewAuthorityDirectory {
  readonly path: string;
  /** Normally both CAs, unless the client CA is kept in a separate directory. */
  readonly kinds: readonly AuthorityKind[];
  /** Defaults to the directory's existing cluster ID, or else a random one. */
  readonly cluster?: ClusterId;
  readonly validDays?: number;
  readonly passphrase?: string;
}

const existingDirectory = (requested: NewAuthorityDirectory, machine: Machine) => {
  if (!isAuthorityDirectory(requested.path, machine)) return undefined;
  const directory = openAuthorityDirectory(requested.path, machine);
  const existing = requested.kinds.find((kind) => directory.states[kind] !== undefined);
  if (existing !== undefined) {
    throw new SafetyCheckError(
      `${requested.path} already contains a ${existing} CA for cluster ${directory.cluster}`,
      'replace it with `stockade-certs rotate`, or choose another directory with --authority',
    );
  }
  if (requested.cluster !== undefined && requested.cluster !== directory.cluster) {
    throw new SafetyCheckError(
      `${requested.path} belongs to cluster ${directory.cluster}`,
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
  requested: NewAuthorityDirectory,
  machine: Machine,
): AuthorityDirectory => {
  const { path, kinds, validDays, passphrase } = requested;
  const { files } = machine;
  const existing = files.stateOf(path)?.kind === 'directory';
  if (existing) requirePrivate(path, machine);
  const before = existing ? existingDirectory(requested, machine) : undefined;
  const cluster =
    before?.cluster ?? requested.cluster ?? clusterIdFromBytes(machine.randomBytes(16));
  const created = kinds.map((kind) => {
    const request = { kind, generation: 1, validDays, passphrase };
    return { request, authority: newGeneration(cluster, request, machine) };
  });
  files.makeDirectory(path);
  requirePrivate(path, machine);
  return withLock(path, machine, () => {
    // Check again under the lock: another process may have created the CA.
    const now = existingDirectory({ ...requested, cluster }, machine);
    const directory = now ?? { path, cluster, states: {} };
    for (const { request, authority } of created)
      writeGeneration(directory, request, authority, machine);
    const first = { issuing: 1, trusted: [1], latest: 1, crlNumber: 0 };
    return saveStates(directory, Object.fromEntries(kinds.map((kind) => [kind, first])), machine);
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
export const newGeneration = (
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
    machine.files.stateOf(path) === undefined
      ? []
      : parseCertificates(machine.files.readText(path));
  const matches = (one: { kind: AuthorityKind; generation: number } | undefined): boolean =>
    one?.kind === kind && one.generation === generation;
  return (
    trusted.map(authorityIdentityOf).some(matches) || readIssued(directory, machine).some(matches)
  );
};

const clearLeftover = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  generation: number,
  machine: Machine,
): void => {
  const { files } = machine;
  const left = [keyPath, certificatePath]
    .map((pathOf) => pathOf(directory.path, kind, generation))
    .filter((path) => files.stateOf(path) !== undefined);
  if (left.length === 0) return;
  if (isInUse(directory, kind, generation, machine)) {
    throw new CodedError(
      'already_exists',
      `${left[0]} has been used but is not listed in authority.json`,
      { hint: 'restore authority.json, or the whole directory, from the latest backup' },
    );
  }
  for (const path of left) files.remove(path);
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
  clearLeftover(directory, kind, generation, machine);
  machine.files.createAll([
    { path: keyPath(directory.path, kind, generation), text: key, mode: secretMode },
    {
      path: certificatePath(directory.path, kind, generation),
      text: certificate,
      mode: publicMode,
    },
  ]);
};
