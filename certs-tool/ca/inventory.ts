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

const formatRecord = (record: IssuedRecord | RevokedRecord): string =>
  JSON.stringify({ version, ...record });

type Fields = Readonly<Record<string, unknown>>;

const parseFields = (line: string): Fields | undefined => {
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === 'object' && value !== null && !Array.isArray(value)
      ? { ...value }
      : undefined;
  } catch {
    return undefined;
  }
};

const parseDate = (value: unknown): Date | undefined => {
  const date = typeof value === 'string' ? new Date(value) : undefined;
  return date === undefined || Number.isNaN(date.getTime()) ? undefined : date;
};

const matchString = (value: unknown, pattern: RegExp): string | undefined =>
  typeof value === 'string' && pattern.test(value) ? value : undefined;

const parseCommonFields = ({ serial: digits, holder: name, kind, generation }: Fields) => {
  const serial = matchString(digits, /^[0-9a-f]{2,40}$/);
  const holder = matchString(name, /^(node|user|https):[\x21-\x7e]{1,253}$/);
  if (serial === undefined || holder === undefined) return undefined;
  if (kind !== 'peer' && kind !== 'client') return undefined;
  if (typeof generation !== 'number' || !Number.isSafeInteger(generation)) return undefined;
  return { serial, holder, kind, generation } as const;
};

const parseIssuedRecord = (fields: Fields): IssuedRecord | undefined => {
  const { hosts, notAfter: notAfterText, keyPin: pin } = fields;
  const common = parseCommonFields(fields);
  const notAfter = parseDate(notAfterText);
  const keyPin = matchString(pin, /^[0-9a-f]{64}$/);
  if (common === undefined || notAfter === undefined || keyPin === undefined) return undefined;
  return Array.isArray(hosts)
    ? { ...common, hosts: hosts.map(String), notAfter, keyPin }
    : undefined;
};

const parseRevokedRecord = (fields: Fields): RevokedRecord | undefined => {
  const { revokedAt: revokedAtText, reason: name } = fields;
  const common = parseCommonFields(fields);
  const revokedAt = parseDate(revokedAtText);
  const reason = matchString(name, /^[A-Za-z]+$/);
  if (common === undefined || revokedAt === undefined) return undefined;
  return reason !== undefined && isRevocationReason(reason)
    ? { ...common, revokedAt, reason }
    : undefined;
};

const parseLine = <Record>(
  line: string,
  parseRecord: (fields: Fields) => Record | undefined,
): Record | undefined => {
  const fields = parseFields(line);
  const { version: recordVersion } = fields ?? {};
  return fields === undefined || recordVersion !== version ? undefined : parseRecord(fields);
};

const parseRecords = <Record>(
  text: string,
  path: string,
  parseRecord: (fields: Fields) => Record | undefined,
): Record[] =>
  text.split('\n').flatMap((line, index) => {
    if (line === '') return [];
    const record = parseLine(line, parseRecord);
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
  return files.status(file) === undefined
    ? []
    : parseRecords(files.readText(file), file, parseIssuedRecord);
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
  return files.status(file) === undefined
    ? []
    : parseRecords(files.readText(file), file, parseRevokedRecord);
};

/**
 * Refuses to append after a truncated line, which would corrupt the new record too. A missing final
 * newline is repaired.
 */
const append = <Record extends IssuedRecord | RevokedRecord>(
  path: string,
  record: Record,
  parseRecord: (fields: Fields) => Record | undefined,
  { files }: Machine,
): void => {
  const content = files.status(path) === undefined ? '' : files.readText(path);
  const endsWithNewline = content === '' || content.endsWith('\n');
  const end = endsWithNewline ? content.length - 1 : content.length;
  const lastLine = end <= 0 ? '' : content.slice(content.lastIndexOf('\n', end - 1) + 1, end);
  // Parsing the whole file throws an error with the line number.
  if (lastLine !== '' && parseLine(lastLine, parseRecord) === undefined) {
    parseRecords(content, path, parseRecord);
  }
  files.appendLine(path, `${endsWithNewline ? '' : '\n'}${formatRecord(record)}`);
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
): void => append(issuedPath(path), record, parseIssuedRecord, machine);

/** Records a revocation. Fails like {@link recordIssued}. */
export const recordRevoked = (
  { path }: AuthorityDirectory,
  record: RevokedRecord,
  machine: Machine,
): void => append(revokedPath(path), record, parseRevokedRecord, machine);
