// The inventory of issued and revoked certificates: two append-only JSON Lines files in the
// authority directory (docs/internals/formats/authority-directory.md).

import { join } from 'node:path';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { isRevocationReason, type RevocationReason } from '#certs-tool/pki/crl.ts';
import type { Machine } from '#certs-tool/system.ts';
import { CodedError } from '#errors.ts';
import type { AuthorityDirectory } from './directory.ts';

export interface IssuedRecord {
  readonly serial: string;
  /** For example `node:n1`. */
  readonly holder: string;
  readonly kind: AuthorityKind;
  readonly generation: number;
  readonly hosts: readonly string[];
  readonly notAfter: Date;
  readonly keyPin: string;
}

export interface RevokedRecord {
  readonly serial: string;
  readonly holder: string;
  readonly kind: AuthorityKind;
  readonly generation: number;
  readonly revokedAt: Date;
  readonly reason: RevocationReason;
}

const version = 1;

const recordLine = (record: IssuedRecord | RevokedRecord): string =>
  JSON.stringify({ version, ...record });

type Fields = Readonly<Record<string, unknown>>;

const fieldsFrom = (line: string): Fields | undefined => {
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === 'object' && value !== null && !Array.isArray(value)
      ? { ...value }
      : undefined;
  } catch {
    return undefined;
  }
};

const dateOf = (value: unknown): Date | undefined => {
  const date = typeof value === 'string' ? new Date(value) : undefined;
  return date === undefined || Number.isNaN(date.getTime()) ? undefined : date;
};

const textOf = (value: unknown, form: RegExp): string | undefined =>
  typeof value === 'string' && form.test(value) ? value : undefined;

const commonFields = ({ serial: digits, holder: name, kind, generation }: Fields) => {
  const serial = textOf(digits, /^[0-9a-f]{2,40}$/);
  const holder = textOf(name, /^(node|user|https):[\x21-\x7e]{1,253}$/);
  if (serial === undefined || holder === undefined) return undefined;
  if (kind !== 'peer' && kind !== 'client') return undefined;
  if (typeof generation !== 'number' || !Number.isSafeInteger(generation)) return undefined;
  return { serial, holder, kind, generation } as const;
};

const issuedFrom = (fields: Fields): IssuedRecord | undefined => {
  const { hosts, notAfter: end, keyPin: pin } = fields;
  const common = commonFields(fields);
  const notAfter = dateOf(end);
  const keyPin = textOf(pin, /^[0-9a-f]{64}$/);
  if (common === undefined || notAfter === undefined || keyPin === undefined) return undefined;
  return Array.isArray(hosts)
    ? { ...common, hosts: hosts.map(String), notAfter, keyPin }
    : undefined;
};

const revokedFrom = (fields: Fields): RevokedRecord | undefined => {
  const { revokedAt: when, reason: name } = fields;
  const common = commonFields(fields);
  const revokedAt = dateOf(when);
  const reason = textOf(name, /^[A-Za-z]+$/);
  if (common === undefined || revokedAt === undefined) return undefined;
  return reason !== undefined && isRevocationReason(reason)
    ? { ...common, revokedAt, reason }
    : undefined;
};

const parseLine = <Record>(
  line: string,
  recordFrom: (fields: Fields) => Record | undefined,
): Record | undefined => {
  const fields = fieldsFrom(line);
  const { version: found } = fields ?? {};
  return fields === undefined || found !== version ? undefined : recordFrom(fields);
};

const parseRecords = <Record>(
  text: string,
  path: string,
  recordFrom: (fields: Fields) => Record | undefined,
): Record[] =>
  text.split('\n').flatMap((line, index) => {
    if (line === '') return [];
    const record = parseLine(line, recordFrom);
    if (record !== undefined) return [record];
    throw new CodedError('config_invalid', `${path}: line ${index + 1} is not a valid record`, {
      hint: 'restore the file from a backup; if a crash truncated the last line, delete that line',
    });
  });

const issuedPath = (path: string): string => join(path, 'issued.jsonl');
const revokedPath = (path: string): string => join(path, 'revoked.jsonl');

/**
 * All issued certificates, oldest first.
 *
 * @throws CodedError `config_invalid` if a line is corrupt
 */
export const readIssued = (
  { path }: AuthorityDirectory,
  { files }: Machine,
): readonly IssuedRecord[] => {
  const file = issuedPath(path);
  return files.stateOf(file) === undefined
    ? []
    : parseRecords(files.readText(file), file, issuedFrom);
};

/**
 * All revocations, oldest first.
 *
 * @throws CodedError `config_invalid` if a line is corrupt
 */
export const readRevoked = (
  { path }: AuthorityDirectory,
  { files }: Machine,
): readonly RevokedRecord[] => {
  const file = revokedPath(path);
  return files.stateOf(file) === undefined
    ? []
    : parseRecords(files.readText(file), file, revokedFrom);
};

/**
 * Refuses to append after a truncated line, which would corrupt the new record too. A missing final
 * newline is repaired.
 */
const append = <Record extends IssuedRecord | RevokedRecord>(
  path: string,
  record: Record,
  recordFrom: (fields: Fields) => Record | undefined,
  { files }: Machine,
): void => {
  const before = files.stateOf(path) === undefined ? '' : files.readText(path);
  const ended = before === '' || before.endsWith('\n');
  const end = ended ? before.length - 1 : before.length;
  const last = end <= 0 ? '' : before.slice(before.lastIndexOf('\n', end - 1) + 1, end);
  // Parsing the whole file throws an error with the line number.
  if (last !== '' && parseLine(last, recordFrom) === undefined) {
    parseRecords(before, path, recordFrom);
  }
  files.appendLine(path, `${ended ? '' : '\n'}${recordLine(record)}`);
};

/**
 * Call this before delivering a certificate, so that every certificate can be revoked.
 *
 * @throws CodedError `config_invalid` if the last line is corrupt
 */
export const recordIssued = (
  { path }: AuthorityDirectory,
  record: IssuedRecord,
  machine: Machine,
): void => append(issuedPath(path), record, issuedFrom, machine);

/** Records a revocation. Fails like {@link recordIssued}. */
export const recordRevoked = (
  { path }: AuthorityDirectory,
  record: RevokedRecord,
  machine: Machine,
): void => append(revokedPath(path), record, revokedFrom, machine);
