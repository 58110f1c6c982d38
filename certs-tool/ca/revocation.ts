// Selects the certificates to revoke and writes the CRLs of an authority directory.

import { join } from 'node:path';
import type { Authority, AuthorityKind } from '#certs-tool/pki/authority.ts';
import { createRevocationList, parseCrl } from '#certs-tool/pki/crl.ts';
import { formatHolder, parseHolder } from '#certs-tool/pki/holder.ts';
import { type Machine, publicMode } from '#certs-tool/system.ts';
import { parseCertificate } from '#certs-tool/x509/certificate.ts';
import { parsePem } from '#certs-tool/x509/der.ts';
import { CodedError } from '#errors.ts';
import {
  type AuthorityDirectory,
  authorityState,
  loadSigningAuthority,
  saveState,
} from './directory.ts';
import { type IssuedRecord, type RevokedRecord, readIssued, readRevoked } from './inventory.ts';

/** The file contains one CRL for each trusted generation. */
export const crlPath = ({ path }: AuthorityDirectory, kind: AuthorityKind): string =>
  join(path, `${kind}-ca.crl`);

/** Certificates that have neither expired nor been revoked, oldest first. */
export const activeCertificates = (
  directory: AuthorityDirectory,
  machine: Machine,
): readonly IssuedRecord[] => {
  const revoked = new Set(readRevoked(directory, machine).map(({ serial }) => serial));
  const now = machine.now();
  return readIssued(directory, machine).filter(
    ({ serial, notAfter }) => notAfter > now && !revoked.has(serial),
  );
};

export interface CrlOptions {
  readonly kind: AuthorityKind;
  readonly validDays: number | undefined;
  readonly passphrase: () => string;
}

export interface WrittenCrl {
  readonly kind: AuthorityKind;
  readonly path: string;
  readonly number: number;
  readonly revoked: number;
  readonly text: string;
}

/**
 * Loads the certificates and decrypted keys of the trusted generations, newest first.
 *
 * @throws CodedError `certificate_invalid` if the passphrase is wrong
 */
export const loadSigners = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  passphrase: () => string,
  machine: Machine,
): readonly { readonly generation: number; readonly authority: Authority }[] =>
  authorityState(directory, kind)
    .trusted.toReversed()
    .map((generation) => ({
      generation,
      authority: loadSigningAuthority(directory, kind, generation, passphrase, machine),
    }));

/** Signs a new CRL for each trusted generation. The caller must hold the directory lock. */
export const writeCrls = (
  directory: AuthorityDirectory,
  { kind, validDays, passphrase }: CrlOptions,
  machine: Machine,
): WrittenCrl => {
  const state = authorityState(directory, kind);
  const number = state.crlNumber + 1;
  const records = readRevoked(directory, machine).filter((record) => record.kind === kind);
  const crls = loadSigners(directory, kind, passphrase, machine).map(({ generation, authority }) =>
    createRevocationList({
      authority,
      kind,
      cluster: directory.cluster,
      number,
      revoked: records.filter((record) => record.generation === generation),
      now: machine.now(),
      ...(validDays === undefined ? {} : { validDays }),
    }),
  );
  // Save the number first: skipping one is harmless, but reusing one can hide a revocation.
  saveState(directory, kind, { ...state, crlNumber: number }, machine);
  const path = crlPath(directory, kind);
  const text = crls.join('');
  machine.files.replace({ path, text, mode: publicMode });
  const revoked = records.filter(({ generation }) => state.trusted.includes(generation)).length;
  return { kind, path, number, revoked, text };
};

export interface RevocationTargets {
  readonly pending: readonly IssuedRecord[];
  readonly alreadyRevoked: readonly RevokedRecord[];
}

/** A holder matches all of its unexpired certificates, including revoked ones. */
const findIssued = (
  selector: string,
  directory: AuthorityDirectory,
  machine: Machine,
): readonly IssuedRecord[] => {
  const bySerial = (serial: string) =>
    readIssued(directory, machine).filter((record) => record.serial === serial);
  const serial = selector.toLowerCase().replaceAll(':', '');
  if (/^[0-9a-f]{16,40}$/.test(serial)) return bySerial(serial);
  if (machine.files.status(selector)?.kind === 'file') {
    return bySerial(parseCertificate(machine.files.readText(selector)).serial);
  }
  const holder = formatHolder(parseHolder(selector));
  const now = machine.now();
  return readIssued(directory, machine).filter(
    (record) => record.holder === holder && record.notAfter > now,
  );
};

/**
 * Finds certificates by holder, serial number or file name.
 *
 * @throws CodedError `config_invalid` if none match
 */
export const findRevocationTargets = (
  selector: string,
  directory: AuthorityDirectory,
  machine: Machine,
): RevocationTargets => {
  const issued = findIssued(selector, directory, machine);
  if (issued.length === 0) {
    throw new CodedError(
      'config_invalid',
      `no active certificate in ${directory.path} matches ${selector}`,
      {
        hint: 'list the issued certificates with `stockade-certs list`',
      },
    );
  }
  const serials = new Set(issued.map(({ serial }) => serial));
  const alreadyRevoked = readRevoked(directory, machine).filter(({ serial }) =>
    serials.has(serial),
  );
  const revoked = new Set(alreadyRevoked.map(({ serial }) => serial));
  return { pending: issued.filter(({ serial }) => !revoked.has(serial)), alreadyRevoked };
};

const readCrlSerials = (path: string, { files }: Machine): ReadonlySet<string> =>
  new Set(
    files.status(path) === undefined
      ? []
      : parsePem(files.readText(path)).flatMap((block) => parseCrl(block).serials),
  );

/**
 * Whether the CRL lacks any of these certificates. An earlier revocation can be missing if that
 * command had no passphrase or was interrupted.
 */
export const crlIsOutdated = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  { pending, alreadyRevoked }: RevocationTargets,
  machine: Machine,
): boolean => {
  if (pending.some((record) => record.kind === kind)) return true;
  const trusted = directory.states[kind]?.trusted ?? [];
  const expectedRecords = alreadyRevoked.filter(
    (record) => record.kind === kind && trusted.includes(record.generation),
  );
  if (expectedRecords.length === 0) return false;
  const crlSerials = readCrlSerials(crlPath(directory, kind), machine);
  return expectedRecords.some(({ serial }) => !crlSerials.has(serial));
};
