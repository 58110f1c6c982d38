// Reads a store file (docs/guides/backups.md) and opens the store that it describes. The file must
// be private because it can contain credentials.

import { dirname, resolve } from 'node:path';
import * as Type from 'typebox';
import { CodedError, messageOf } from '#base/errors.ts';
import { isLoopback } from '#base/identity/loopback.ts';
import { type FileReader, type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { readPrivateFile } from '#base/io/private-path.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { closedObject, taggedUnion } from '#base/json/shapes.ts';
import { textOf } from '#base/text/decode.ts';
import type { NodeConfig } from '#config/config.ts';
import { isPrunedDirectory } from '#config/data-directory/linked-directories.ts';
import { readPem } from '#config/data-directory/pem-files.ts';
import { processEnvironment } from '#config/process-environment.ts';
import type { BackupStore, S3Settings, StoreSettings } from './backup-store.ts';
import { openDirectoryStore } from './directory-store.ts';
import { type Patience, PatientStore } from './patient-store.ts';

const storeFileBytesMax = 64 * 1024;

const storeVariables =
  /^(AWS_\w+|HOME|PATH|NODE_EXTRA_CA_CERTS|HTTPS_PROXY|https_proxy|NO_PROXY|no_proxy)$/;

const optionalText = Type.String({ default: '' });

const encryption = {
  recipients: Type.Optional(
    Type.Array(
      Type.String({
        pattern: '^age1[a-z0-9]{58,}$',
        title: 'an age public key (age1...), as printed by: age-keygen -y KEYFILE',
      }),
      { minItems: 1 },
    ),
  ),
  identityFile: optionalText,
};

const s3File = closedObject({
  type: Type.Literal('s3'),
  endpoint: Type.String(),
  region: optionalText,
  bucket: Type.String({
    pattern: '^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$',
    title: '3 to 63 lowercase letters, digits, dots and hyphens',
  }),
  prefix: Type.String({
    default: '',
    pattern: '^(?!(.*/)?\\.\\.(/|$))[A-Za-z0-9._/=@-]*$',
    title: 'letters, digits and . _ - = @ / without ".."',
  }),
  pathStyle: Type.Boolean({ default: false }),
  ca: optionalText,
  insecure: Type.Boolean({ default: false }),
  accessKeyId: optionalText,
  secretAccessKey: optionalText,
  sessionToken: optionalText,
  ...encryption,
});

const storeFile = taggedUnion([
  closedObject({
    type: Type.Literal('directory'),
    path: Type.String({ minLength: 1 }),
    ...encryption,
  }),
  s3File,
]);

/** Opens a store without contacting it. `signal` cancels its requests. */
export const openStore = async (
  settings: StoreSettings,
  files: FileSystem,
  signal: AbortSignal,
): Promise<BackupStore> => {
  if (settings.kind === 'directory') return openDirectoryStore(settings.path, files);
  const { S3Store } = await import('./s3-store.ts');
  return new S3Store(settings, signal, processEnvironment());
};

/** Runs `work` with a store, then closes it. */
export const withStore = async <Value>(
  settings: StoreSettings,
  work: (store: BackupStore) => Promise<Value>,
  signal = new AbortController().signal,
): Promise<Value> => {
  const store = await openStore(settings, systemFiles, signal);
  return work(store).finally(() => store.close());
};

/** As {@link withStore}, with requests that wait out throttling and short outages. */
export const withPatientStore = <Value>(
  settings: StoreSettings,
  patience: Patience,
  work: (store: BackupStore) => Promise<Value>,
): Promise<Value> =>
  withStore(settings, (store) => work(new PatientStore(store, patience)), patience.signal);

/**
 * The variables that a child process needs to reach a store: `AWS_*`, `HOME` for profiles, `PATH`
 * for `credential_process`, `NODE_EXTRA_CA_CERTS` for a private CA, and those of a proxy.
 */
export const credentialEnvironment = (
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string> =>
  Object.fromEntries(
    Object.entries(environment).flatMap(([name, value]) =>
      value !== undefined && storeVariables.test(name) ? [[name, value]] : [],
    ),
  );

/**
 * Reads and validates a store file, without touching the store. Relative paths are resolved against
 * the file's directory.
 *
 * @throws CodedError `config_invalid`, or `file_permissions` if the file is not private
 */
export const readStoreSettings = (path: string, files: FileReader): StoreSettings => {
  const file = readStoreFile(path, files);
  const { recipients, identityFile } = file;
  return {
    ...(file.type === 's3'
      ? s3SettingsFrom(file, path, files)
      : { kind: 'directory', path: resolve(dirname(path), file.path) }),
    ...(recipients !== undefined && { recipients }),
    ...(identityFile !== '' && { identityFile: resolve(dirname(path), identityFile) }),
  };
};

/**
 * As {@link readStoreSettings}, for the store of a node. Only the texts of paths are compared,
 * because resolving the store's would block the caller on a disk that hangs.
 */
export const readNodeStore = (
  path: string,
  { data, namedData }: NodeConfig['node'],
  files: FileReader,
): StoreSettings => {
  const store = readStoreSettings(path, files);
  if (store.kind !== 'directory') return store;
  if (![data, namedData].some((name) => isPrunedDirectory(name, store.path))) return store;
  throw invalidFile(
    path,
    `the node deletes the files in ${store.path}: move the store out of ${data}`,
  );
};

/** Yields the files that {@link readStoreSettings} reads: the store file, and the CA it names. */
export function* storeFilePaths(path: string | undefined, files: FileReader): Generator<string> {
  if (path === undefined) return;
  yield path;
  try {
    const file = readStoreFile(path, files);
    if (file.type === 's3' && file.ca !== '') yield resolve(dirname(path), file.ca);
  } catch {
    // Whoever uses the settings reports an invalid file.
  }
}

/** The keys of a store file as they are written. @throws as {@link readStoreSettings} */
export const readStoreFile = (path: string, files: FileReader): Type.Static<typeof storeFile> => {
  const text = readText(path, () => readPrivateFile(path, storeFileBytesMax, files));
  return parseJsonFile(storeFile, text, (reason) => invalidFile(path, reason)).value;
};

/**
 * Reads the private keys from a file written by `age-keygen`. Without a path there are none.
 *
 * @throws CodedError `config_invalid`, or `file_permissions` if the file is not private
 */
export const readIdentities = (path: string | undefined, files: FileReader): readonly string[] => {
  if (path === undefined) return [];
  const text = readText(path, () => readPrivateFile(path, storeFileBytesMax, files));
  const identities = text.match(/^AGE-SECRET-KEY-\S+/gm);
  if (identities !== null) return identities;
  throw new CodedError('config_invalid', `${path} contains no age private key`, {
    hint: 'Use the file that age-keygen wrote. Decrypt it first if it has a passphrase.',
  });
};

const invalidFile = (path: string, reason: string): CodedError =>
  new CodedError('config_invalid', `${path}: ${reason}`, { hint: 'See docs/guides/backups.md.' });

const endpointFrom = (file: Type.Static<typeof s3File>, path: string): string => {
  const url = URL.parse(file.endpoint);
  if (url === null || url.search !== '' || url.username !== '' || url.password !== '') {
    throw invalidFile(
      path,
      '"endpoint" must be a URL without a query or credentials, for example https://s3.eu-central-1.amazonaws.com',
    );
  }
  const isTestStore = url.protocol === 'http:' && file.insecure && isLoopback(url.hostname);
  if (url.protocol !== 'https:' && !isTestStore) {
    const reason = '"endpoint" must use https, or http on loopback with "insecure": true';
    throw new CodedError('config_invalid', `${path}: ${reason}`, {
      hint: 'Without TLS, an attacker on the network could forge a restore. Give the store a certificate, which may be self-signed, and set "ca" to its PEM file or that of its CA. See docs/guides/backups.md.',
    });
  }
  const basePath = url.pathname.replace(/\/+$/, '');
  // Some providers show the URL of the bucket. Objects would be stored where no listing finds them.
  if (basePath === `/${file.bucket}`) {
    throw invalidFile(path, `"endpoint" ends with the bucket: use ${url.origin}`);
  }
  return url.origin + basePath;
};

const s3SettingsFrom = (
  file: Type.Static<typeof s3File>,
  path: string,
  files: FileReader,
): S3Settings => {
  const endpoint = endpointFrom(file, path);
  // Incomplete credentials are an error, so a mistake cannot silently select another identity.
  const { accessKeyId, secretAccessKey, sessionToken } = file;
  const hasCredentials = accessKeyId !== '' || secretAccessKey !== '' || sessionToken !== '';
  if (hasCredentials && (accessKeyId === '' || secretAccessKey === '')) {
    throw invalidFile(path, 'credentials need both "accessKeyId" and "secretAccessKey"');
  }
  const prefix = file.prefix.replace(/^\/+|\/+$/g, '');
  return {
    kind: 's3',
    endpoint,
    region: file.region || 'us-east-1',
    bucket: file.bucket,
    prefix: prefix === '' ? '' : `${prefix}/`,
    pathStyle: file.pathStyle,
    ca: file.ca === '' ? undefined : readCaFile(resolve(dirname(path), file.ca), files),
    credentials: hasCredentials ? { accessKeyId, secretAccessKey, sessionToken } : undefined,
  };
};

const readCaFile = (path: string, files: FileReader): string => {
  const pem = readPem(path, files);
  if (pem !== '') return pem;
  throw new CodedError('config_invalid', `${path} holds no certificate`, {
    hint: 'Set "ca" to the PEM file of the CA of the endpoint.',
  });
};

const readText = (path: string, read: () => Buffer): string => {
  try {
    return textOf(read(), path);
  } catch (cause) {
    if (cause instanceof CodedError) throw cause;
    throw new CodedError('config_invalid', `${path} cannot be read: ${messageOf(cause)}`, {
      hint: 'Check the path and its permissions.',
      cause,
    });
  }
};
