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

const textOf = (kind: string, fields: object): string =>
  `${JSON.stringify({ stockade: kind, version: formatVersion, ...fields }, null, 2)}\n`;

const fieldsFrom = <Key extends string>(
  kind: string,
  keys: readonly Key[],
  path: string,
  text: string,
): Readonly<Record<Key, string>> => {
  const refused = (reason: string): CodedError =>
    new CodedError('config_invalid', `${path} is not a valid ${kind} file: ${reason}`, {
      hint: 'Copy the file again, unchanged. It is created by `stockade join --prepare` or `stockade admit --request`.',
    });
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw refused('it is not JSON');
  }
  if (typeof value !== 'object' || value === null) throw refused('it is not a JSON object');
  const given = new Map<string, unknown>(Object.entries(value));
  if (given.get('stockade') !== kind) throw refused('it is another kind of file');
  if (given.get('version') !== formatVersion) throw refused('unsupported version');
  const wanted = keys.map((key) => {
    const field = given.get(key);
    if (typeof field !== 'string') throw refused(`${key} must be a string`);
    return [key, field] as const;
  });
  if (given.size !== keys.length + 2) throw refused('it has unknown fields');
  return Object.fromEntries(wanted) as Readonly<Record<Key, string>>;
};

export const offlineRequestText = (request: OfflineRequest): string =>
  textOf('join request', request);

/** @throws CodedError `config_invalid` */
export const offlineRequestFrom = (path: string, text: string): OfflineRequest =>
  fieldsFrom('join request', requestKeys, path, text);

export const offlineAdmissionText = (admission: OfflineAdmission): string =>
  textOf('admission', admission);

/** @throws CodedError `config_invalid` */
export const offlineAdmissionFrom = (path: string, text: string): OfflineAdmission =>
  fieldsFrom('admission', admissionKeys, path, text);
