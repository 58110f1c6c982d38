// Revocation in an authority folder: which certificates are in force, and the signed lists of
// those that are no longer.

import { join } from 'node:path';
import type { Machine } from '#certs-tool/commands/command.ts';
import type { Authority, AuthorityKind } from '#certs-tool/pki/authority.ts';
import { createRevocationList, revocationListFrom } from '#certs-tool/pki/crl.ts';
import { holderFrom, holderText } from '#certs-tool/pki/holder.ts';
import { publicMode } from '#certs-tool/system.ts';
import { certificateFrom } from '#certs-tool/x509/certificate.ts';
import { pemBlocksFrom } from '#certs-tool/x509/der.ts';
import { CodedError } from '#errors.ts';
import { type AuthorityFolder, saveState, signingAuthority, stateOf } from './directory.ts';
import { type IssuedRecord, issuedIn, type RevokedRecord, revokedIn } from './inventory.ts';

/**
 * Where the revocation lists of one authority are: one for each trusted generation, in one file.
 */
export const listPath = ({ path }: AuthorityFolder, kind: AuthorityKind): string =>
  join(path, `${kind}-ca.crl`);

/** Certificates that have neither expired nor been revoked, oldest first. */
export const inForce = (folder: AuthorityFolder, machine: Machine): readonly IssuedRecord[] => {
  const revoked = new Set(revokedIn(folder, machine).map(({ serial }) => serial));
  const now = machine.now();
  return issuedIn(folder, machine).filter(
    ({ serial, notAfter }) => notAfter > now && !revoked.has(serial),
  );
};

/** What a new list is made with. */
export interface ListWish {
  readonly kind: AuthorityKind;
  readonly validDays: number | undefined;
  readonly passphrase: () => string;
}

/** The file that was written. */
export interface WrittenList {
  readonly kind: AuthorityKind;
  readonly path: string;
  readonly number: number;
  readonly revoked: number;
  readonly text: string;
}

/**
 * Certificates and open keys of the trusted generations, newest first.
 *
 * @throws CodedError `certificate_invalid` when the passphrase is wrong
 */
export const signersOf = (
  folder: AuthorityFolder,
  kind: AuthorityKind,
  passphrase: () => string,
  machine: Machine,
): readonly { readonly generation: number; readonly authority: Authority }[] =>
  stateOf(folder, kind)
    .trusted.toReversed()
    .map((generation) => ({
      generation,
      authority: signingAuthority(folder, kind, generation, passphrase, machine),
    }));

/**
 * Signs new lists of an authority, newest generation first: a rollover needs one for each
 * trusted CA. The caller holds the folder's lock.
 */
export const writeLists = (
  folder: AuthorityFolder,
  { kind, validDays, passphrase }: ListWish,
  machine: Machine,
): WrittenList => {
  const state = stateOf(folder, kind);
  const number = state.crlNumber + 1;
  const records = revokedIn(folder, machine).filter((record) => record.kind === kind);
  const lists = signersOf(folder, kind, passphrase, machine).map(({ generation, authority }) =>
    createRevocationList({
      authority,
      kind,
      cluster: folder.cluster,
      number,
      revoked: records.filter((record) => record.generation === generation),
      now: machine.now(),
      ...(validDays === undefined ? {} : { validDays }),
    }),
  );
  // The number first: one that was used and lost does no harm, one used twice hides a revocation.
  saveState(folder, kind, { ...state, crlNumber: number }, machine);
  const path = listPath(folder, kind);
  const text = lists.join('');
  machine.files.replace({ path, text, mode: publicMode });
  const revoked = records.filter(({ generation }) => state.trusted.includes(generation)).length;
  return { kind, path, number, revoked, text };
};

// What `revoke` is to take out of force, what of it was revoked before, and whether the lists in
// the folder say so. Looks only; writes nothing.

/** The certificates that a word means. */
export interface Meant {
  /** Still to be revoked, oldest first. */
  readonly left: readonly IssuedRecord[];
  /** Revoked before. */
  readonly before: readonly RevokedRecord[];
}

/** A file, a serial number, or all of a holder that have not ended, the revoked ones too. */
const issuedAs = (
  word: string,
  folder: AuthorityFolder,
  machine: Machine,
): readonly IssuedRecord[] => {
  const bySerial = (serial: string) =>
    issuedIn(folder, machine).filter((record) => record.serial === serial);
  const serial = word.toLowerCase().replaceAll(':', '');
  if (/^[0-9a-f]{16,40}$/.test(serial)) return bySerial(serial);
  if (machine.files.stateOf(word)?.kind === 'file') {
    return bySerial(certificateFrom(machine.files.readText(word)).serial);
  }
  const holder = holderText(holderFrom(word));
  const now = machine.now();
  return issuedIn(folder, machine).filter(
    (record) => record.holder === holder && record.notAfter > now,
  );
};

/**
 * What `word` means: a holder, a serial number or a file.
 *
 * @throws CodedError `config_invalid` when the folder has issued nothing of the kind
 */
export const meantToRevoke = (word: string, folder: AuthorityFolder, machine: Machine): Meant => {
  const issued = issuedAs(word, folder, machine);
  if (issued.length === 0) {
    throw new CodedError(
      'config_invalid',
      `${folder.path} has issued nothing in force for ${word}`,
      {
        hint: '`stockade-certs list` shows every certificate that was issued',
      },
    );
  }
  const serials = new Set(issued.map(({ serial }) => serial));
  const before = revokedIn(folder, machine).filter(({ serial }) => serials.has(serial));
  const revoked = new Set(before.map(({ serial }) => serial));
  return { left: issued.filter(({ serial }) => !revoked.has(serial)), before };
};

const serialsListed = (path: string, { files }: Machine): ReadonlySet<string> =>
  new Set(
    files.stateOf(path) === undefined
      ? []
      : pemBlocksFrom(files.readText(path)).flatMap((block) => revocationListFrom(block).serials),
  );

/**
 * Whether the authority's list in the folder is without one of these certificates: to be revoked
 * now, or revoked before, by a command that could not sign the list or was cut off.
 */
export const listLacks = (
  folder: AuthorityFolder,
  kind: AuthorityKind,
  { left, before }: Meant,
  machine: Machine,
): boolean => {
  if (left.some((record) => record.kind === kind)) return true;
  const trusted = folder.states[kind]?.trusted ?? [];
  const listable = before.filter(
    (record) => record.kind === kind && trusted.includes(record.generation),
  );
  if (listable.length === 0) return false;
  const listed = serialsListed(listPath(folder, kind), machine);
  return listable.some(({ serial }) => !listed.has(serial));
};
