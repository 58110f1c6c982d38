// Makes an authority folder, or adds the missing authority to one.
import type { Machine } from '#certs-tool/commands/command.ts';
import { GuardRefusal } from '#certs-tool/messages.ts';
import {
  type Authority,
  type AuthorityKind,
  authorityIdentityOf,
  createAuthority,
} from '#certs-tool/pki/authority.ts';
import { publicMode, secretMode } from '#certs-tool/system.ts';
import { certificatesFrom } from '#certs-tool/x509/certificate.ts';
import { CodedError } from '#errors.ts';
import { type ClusterId, clusterIdFromBytes } from '#identity/cluster-id.ts';
import {
  type AuthorityFolder,
  certificatePath,
  isAuthorityFolder,
  keyPath,
  openAuthorityFolder,
  saveStates,
  trustPath,
  whileLocked,
} from './directory.ts';
import { issuedIn } from './inventory.ts';

/** What to make. */
export interface NewAuthorityFolder {
  readonly path: string;
  /** Which authorities; both belong into one folder unless the client CA is kept apart. */
  readonly kinds: readonly AuthorityKind[];
  /** Default: the folder's own, else a random one. */
  readonly cluster?: ClusterId;
  readonly validDays?: number;
  readonly passphrase?: string;
}

const existingFolder = (wanted: NewAuthorityFolder, machine: Machine) => {
  if (!isAuthorityFolder(wanted.path, machine)) return undefined;
  const folder = openAuthorityFolder(wanted.path, machine);
  const there = wanted.kinds.find((kind) => folder.states[kind] !== undefined);
  if (there !== undefined) {
    throw new GuardRefusal(
      `${wanted.path} holds a ${there} CA of cluster ${folder.cluster}`,
      'replace it in stages with `stockade-certs rotate`, or name another folder with --authority',
    );
  }
  if (wanted.cluster !== undefined && wanted.cluster !== folder.cluster) {
    throw new GuardRefusal(
      `${wanted.path} is of cluster ${folder.cluster}`,
      'leave --cluster out, or name another folder with --authority',
    );
  }
  return folder;
};

const requireClosed = (path: string, { files }: Machine): void => {
  if (((files.stateOf(path)?.mode ?? 0) & 0o077) === 0) return;
  throw new CodedError('file_permissions', `${path} is open to others`, {
    hint: `take the rights away with \`chmod 700 ${path}\``,
  });
};

/**
 * Makes the authorities in a folder that may exist but holds none of them yet. What is refused
 * leaves no folder behind.
 *
 * @throws GuardRefusal when one is there; CodedError `file_permissions` when others can get in
 */
export const createAuthorityFolder = (
  wanted: NewAuthorityFolder,
  machine: Machine,
): AuthorityFolder => {
  const { path, kinds, validDays, passphrase } = wanted;
  const { files } = machine;
  const there = files.stateOf(path)?.kind === 'folder';
  if (there) requireClosed(path, machine);
  const before = there ? existingFolder(wanted, machine) : undefined;
  const cluster = before?.cluster ?? wanted.cluster ?? clusterIdFromBytes(machine.randomBytes(16));
  const made = kinds.map((kind) => {
    const request = { kind, generation: 1, validDays, passphrase };
    return { request, authority: newGeneration(cluster, request, machine) };
  });
  files.makeFolder(path);
  requireClosed(path, machine);
  return whileLocked(path, machine, () => {
    // Another process may have made it meanwhile.
    const now = existingFolder({ ...wanted, cluster }, machine);
    const folder = now ?? { path, cluster, states: {} };
    for (const { request, authority } of made) placeGeneration(folder, request, authority, machine);
    const first = { issuing: 1, trusted: [1], latest: 1, crlNumber: 0 };
    return saveStates(folder, Object.fromEntries(kinds.map((kind) => [kind, first])), machine);
  });
};

// New generations of the authorities: made in memory, then put into the folder. What a command left
// there that was cut off before it recorded the state is cleared away first.

/** What a new generation is made from. */
export interface GenerationRequest {
  readonly kind: AuthorityKind;
  readonly generation: number;
  readonly validDays: number | undefined;
  readonly passphrase: string | undefined;
}

/**
 * Makes a generation's key and certificate.
 *
 * @throws CodedError when the lifetime or the passphrase is refused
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

/** Whether a generation was ever trusted or has issued, whatever the state says. */
const isInUse = (
  folder: AuthorityFolder,
  kind: AuthorityKind,
  generation: number,
  machine: Machine,
): boolean => {
  const path = trustPath(folder.path, kind);
  const trusted =
    machine.files.stateOf(path) === undefined ? [] : certificatesFrom(machine.files.readText(path));
  const isIt = (one: { kind: AuthorityKind; generation: number } | undefined): boolean =>
    one?.kind === kind && one.generation === generation;
  return trusted.map(authorityIdentityOf).some(isIt) || issuedIn(folder, machine).some(isIt);
};

const clearLeftover = (
  folder: AuthorityFolder,
  kind: AuthorityKind,
  generation: number,
  machine: Machine,
): void => {
  const { files } = machine;
  const left = [keyPath, certificatePath]
    .map((pathOf) => pathOf(folder.path, kind, generation))
    .filter((path) => files.stateOf(path) !== undefined);
  if (left.length === 0) return;
  if (isInUse(folder, kind, generation, machine)) {
    throw new CodedError(
      'already_exists',
      `${left[0]} is there and has been in use, and authority.json does not know of it`,
      { hint: 'restore authority.json, or the whole folder, from its newest backup' },
    );
  }
  for (const path of left) files.remove(path);
};

/**
 * Puts a generation that the state does not know into the folder; the state is the caller's to
 * save. The caller holds the folder's lock.
 *
 * @throws CodedError `already_exists` when there is one that has been in use
 */
export const placeGeneration = (
  folder: AuthorityFolder,
  { kind, generation }: Pick<GenerationRequest, 'kind' | 'generation'>,
  { key, certificate }: Authority,
  machine: Machine,
): void => {
  clearLeftover(folder, kind, generation, machine);
  machine.files.createAll([
    { path: keyPath(folder.path, kind, generation), text: key, mode: secretMode },
    { path: certificatePath(folder.path, kind, generation), text: certificate, mode: publicMode },
  ]);
};
