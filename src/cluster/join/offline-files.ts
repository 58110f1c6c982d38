// The request and response files of an offline join (docs/internals/formats.md#offline-join-files).
// They may have been modified in transit. This module checks only their structure; callers verify
// the content.
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { closedObject } from '#base/json/shapes.ts';

const formatVersion = 1;

const requestSchema = Type.Object({
  name: Type.String(),
  cluster: Type.String(),
  storeId: Type.String(),
  /** host:port */
  peerAddress: Type.String(),
  /** https://host:port */
  apiUrl: Type.String(),
  /** PKCS#10, PEM. */
  peerRequest: Type.String(),
  httpsRequest: Type.String(),
});

/** The request. It contains no secrets. */
export type OfflineRequest = Readonly<Type.Static<typeof requestSchema>>;

const admissionSchema = Type.Object({
  name: Type.String(),
  cluster: Type.String(),
  /** The certificates are PEM. */
  peerCertificate: Type.String(),
  peerCa: Type.String(),
  httpsCertificate: Type.String(),
  clientCa: Type.String(),
  authFile: Type.String(),
  /** Encoded cluster record, base64. */
  clusterRecord: Type.String(),
});

/** The response. It is secret because it contains the auth file. */
export type OfflineAdmission = Readonly<Type.Static<typeof admissionSchema>>;

const formatFile = (kind: string, fields: object): string =>
  `${JSON.stringify({ stockade: kind, version: formatVersion, ...fields }, null, 2)}\n`;

const parseFile = <Schema extends Type.TObject>(
  kind: string,
  { properties }: Schema,
  path: string,
  text: string,
): Type.Static<Schema> => {
  const invalidFile = (reason: string): CodedError =>
    new CodedError('config_invalid', `${path} is not a valid ${kind} file: ${reason}`, {
      hint: 'Copy the file again, unchanged. It is created by `stockade join --prepare` or `stockade admit --request`.',
    });
  const header = { stockade: Type.Literal(kind), version: Type.Literal(formatVersion) };
  // The header is checked first, because another kind of file also lacks fields.
  parseJsonFile(Type.Object(header), text, invalidFile);
  const { value } = parseJsonFile(closedObject({ ...header, ...properties }), text, invalidFile);
  const { stockade: _kind, version: _version, ...fields } = value;
  return fields as Type.Static<Schema>;
};

export const formatOfflineRequest = (request: OfflineRequest): string =>
  formatFile('join request', request);

/** @throws CodedError `config_invalid` */
export const parseOfflineRequest = (path: string, text: string): OfflineRequest =>
  parseFile('join request', requestSchema, path, text);

export const formatOfflineAdmission = (admission: OfflineAdmission): string =>
  formatFile('admission', admission);

/** @throws CodedError `config_invalid` */
export const parseOfflineAdmission = (path: string, text: string): OfflineAdmission =>
  parseFile('admission', admissionSchema, path, text);
