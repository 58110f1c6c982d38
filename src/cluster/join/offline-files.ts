// The request and response files of an offline join (docs/internals/formats/offline-join.md). They
// may have been modified in transit. This module checks only their structure; callers verify the
// content.
import { CodedError } from '#errors.ts';

const formatVersion = 1;

/** The request. It contains no secrets. */
export interface OfflineRequest {
  readonly name: string;
  readonly cluster: string;
  readonly storeId: string;
  /** host:port */
  readonly peerAddress: string;
  /** https://host:port */
  readonly apiUrl: string;
  /** PKCS#10, PEM. */
  readonly peerRequest: string;
  readonly httpsRequest: string;
}

/** The response. It is secret because it contains the auth file. */
export interface OfflineAdmission {
  readonly name: string;
  readonly cluster: string;
  /** The certificates are PEM. */
  readonly peerCertificate: string;
  readonly peerCa: string;
  readonly httpsCertificate: string;
  readonly clientCa: string;
  readonly authFile: string;
  /** Encoded cluster record, base64. */
  readonly clusterRecord: string;
}

const requestKeys = [
  'name',
  'cluster',
  'storeId',
  'peerAddress',
  'apiUrl',
  'peerRequest',
  'httpsRequest',
] as const satisfies readonly (keyof OfflineRequest)[];

const admissionKeys = [
  'name',
  'cluster',
  'peerCertificate',
  'peerCa',
  'httpsCertificate',
  'clientCa',
  'authFile',
  'clusterRecord',
] as const satisfies readonly (keyof OfflineAdmission)[];

const formatFile = (kind: string, fields: object): string =>
  `${JSON.stringify({ stockade: kind, version: formatVersion, ...fields }, null, 2)}\n`;

const parseFile = <Key extends string>(
  kind: string,
  keys: readonly Key[],
  path: string,
  text: string,
): Readonly<Record<Key, string>> => {
  const invalidFile = (reason: string): CodedError =>
    new CodedError('config_invalid', `${path} is not a valid ${kind} file: ${reason}`, {
      hint: 'Copy the file again, unchanged. It is created by `stockade join --prepare` or `stockade admit --request`.',
    });
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw invalidFile('it is not JSON');
  }
  if (typeof value !== 'object' || value === null) throw invalidFile('it is not a JSON object');
  const fields = new Map<string, unknown>(Object.entries(value));
  if (fields.get('stockade') !== kind) throw invalidFile('it is another kind of file');
  if (fields.get('version') !== formatVersion) throw invalidFile('unsupported version');
  const entries = keys.map((key) => {
    const field = fields.get(key);
    if (typeof field !== 'string') throw invalidFile(`${key} must be a string`);
    return [key, field] as const;
  });
  if (fields.size !== keys.length + 2) throw invalidFile('it has unknown fields');
  return Object.fromEntries(entries) as Readonly<Record<Key, string>>;
};

export const formatOfflineRequest = (request: OfflineRequest): string =>
  formatFile('join request', request);

/** @throws CodedError `config_invalid` */
export const parseOfflineRequest = (path: string, text: string): OfflineRequest =>
  parseFile('join request', requestKeys, path, text);

export const formatOfflineAdmission = (admission: OfflineAdmission): string =>
  formatFile('admission', admission);

/** @throws CodedError `config_invalid` */
export const parseOfflineAdmission = (path: string, text: string): OfflineAdmission =>
  parseFile('admission', admissionKeys, path, text);
