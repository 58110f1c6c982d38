// Reads a store file (docs/guides/backups.md) and opens the store that it describes. The file must
// be private because it can contain credentials.
import { dirname, resolve } from 'node:path';
import { CodedError } from '#errors.ts';
import { isLoopback } from '#identity/loopback.ts';
import type { FileSystem } from '#io/file-system.ts';
import { readPrivateFile } from '#io/private-path.ts';
import type {
  BackupStore,
  EncryptionSettings,
  S3Credentials,
  S3Settings,
  StoreSettings,
} from './backup-store.ts';
import { openDirectoryStore } from './directory-store.ts';

const storeFileBytesMax = 64 * 1024;
/** Large enough for a system CA bundle. */
const caFileBytesMax = 1024 * 1024;

/** Opens a store without contacting it. `signal` cancels its requests. */
export const openStore = async (
  settings: StoreSettings,
  files: FileSystem,
  signal: AbortSignal,
): Promise<BackupStore> => {
  if (settings.kind === 'directory') return openDirectoryStore(settings.path, files);
  const { S3Store } = await import('./s3-store.ts');
  return new S3Store(settings, signal);
};

/**
 * The variables that a child process needs to reach a store: `AWS_*`, `HOME` for profiles, `PATH`
 * for `credential_process`, and `NODE_EXTRA_CA_CERTS` for a private CA.
 */
export const credentialEnvironment = (
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string> =>
  Object.fromEntries(
    Object.entries(environment).flatMap(([name, value]) =>
      value !== undefined && /^(AWS_\w+|HOME|PATH|NODE_EXTRA_CA_CERTS)$/.test(name)
        ? [[name, value]]
        : [],
    ),
  );

/**
 * Reads and validates a store file. Relative paths are resolved against its directory.
 *
 * @throws CodedError `config_invalid`, or `file_permissions` if the file is not private
 */
export const readStoreSettings = (path: string, files: FileSystem): StoreSettings => {
  const file = new StoreFile(
    path,
    readText(path, () => readPrivateFile(path, storeFileBytesMax, files)),
  );
  const type = file.string('type');
  if (type === 's3') return { ...parseS3Settings(file, files), ...parseEncryption(file) };
  if (type !== 'directory')
    throw file.error(`unknown type ${JSON.stringify(type)}`, 'Use "directory" or "s3".');
  file.allowKeys(['type', 'path', ...encryptionKeys]);
  return { kind: 'directory', path: file.path('path'), ...parseEncryption(file) };
};

/**
 * Reads the private keys from a file written by `age-keygen`. Without a path there are none.
 *
 * @throws CodedError `config_invalid`, or `file_permissions` if the file is not private
 */
export const readIdentities = (path: string | undefined, files: FileSystem): readonly string[] => {
  if (path === undefined) return [];
  const text = readText(path, () => readPrivateFile(path, storeFileBytesMax, files));
  const identities = text.match(/^AGE-SECRET-KEY-\S+/gm);
  if (identities !== null) return identities;
  throw new CodedError('config_invalid', `${path} contains no age private key`, {
    hint: 'Use the file that age-keygen wrote. Decrypt it first if it has a passphrase.',
  });
};

/** Typed access to the fields of a store file. */
class StoreFile {
  readonly #path: string;
  readonly #fields: Readonly<Record<string, unknown>>;

  constructor(path: string, text: string) {
    this.#path = path;
    let value: unknown;
    try {
      value = JSON.parse(text);
    } catch {
      // The parser's message may quote a secret.
      throw this.error('invalid JSON', 'Check its syntax.');
    }
    if (typeof value !== 'object' || value === null || Array.isArray(value)) {
      throw this.error(
        'expected a JSON object',
        'For example: {"type": "directory", "path": "/srv/backups"}',
      );
    }
    this.#fields = { ...value };
  }

  error(message: string, hint: string): CodedError {
    return new CodedError('config_invalid', `${this.#path}: ${message}`, { hint });
  }

  allowKeys(known: readonly string[]): void {
    const unknown = Object.keys(this.#fields).find((key) => !known.includes(key));
    if (unknown === undefined) return;
    throw this.error(`unknown key "${unknown}"`, `Valid keys: ${known.join(', ')}.`);
  }

  /** Without a fallback, the field is required and must not be empty. */
  string(key: string, fallback?: string): string {
    const value = this.#fields[key] ?? fallback;
    if (typeof value === 'string' && (value !== '' || fallback !== undefined)) return value;
    throw this.error(`"${key}" must be a non-empty string`, `Set "${key}".`);
  }

  /** An optional list, which must not be empty if it is present. */
  strings(key: string): readonly string[] | undefined {
    const value = this.#fields[key];
    if (value === undefined) return undefined;
    const isList = Array.isArray(value) && value.every((item) => typeof item === 'string');
    if (isList && value.length > 0) return value;
    throw this.error(`"${key}" must be a non-empty list of strings`, `Fix or remove "${key}".`);
  }

  path(key: string): string {
    return resolve(dirname(this.#path), this.string(key));
  }

  boolean(key: string): boolean {
    const value = this.#fields[key] ?? false;
    if (typeof value === 'boolean') return value;
    throw this.error(`"${key}" must be a boolean`, 'Use true or false, without quotes.');
  }
}

const encryptionKeys = ['recipients', 'identityFile'];

const parseEncryption = (file: StoreFile): EncryptionSettings => {
  const recipients = file.strings('recipients');
  if (recipients?.some((recipient) => !/^age1[a-z0-9]{58,}$/.test(recipient))) {
    throw file.error(
      '"recipients" must be age public keys (age1...)',
      'Print the public key with: age-keygen -y KEYFILE',
    );
  }
  return {
    ...(recipients !== undefined && { recipients }),
    ...(file.string('identityFile', '') !== '' && { identityFile: file.path('identityFile') }),
  };
};

const credentialKeys = ['accessKeyId', 'secretAccessKey', 'sessionToken'];
const s3Keys = ['type', 'endpoint', 'region', 'bucket', 'prefix', 'pathStyle', 'ca', 'insecure'];

const parseS3Settings = (file: StoreFile, files: FileSystem): S3Settings => {
  file.allowKeys([...s3Keys, ...credentialKeys, ...encryptionKeys]);
  const bucket = file.string('bucket');
  if (!/^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(bucket)) {
    throw file.error('invalid bucket name', 'Use lowercase letters, digits, dots and hyphens.');
  }
  const prefix = file.string('prefix', '').replace(/^\/+|\/+$/g, '');
  if (!/^[A-Za-z0-9._/=@-]*$/.test(prefix) || prefix.split('/').includes('..')) {
    throw file.error('invalid prefix', 'Use letters, digits and . _ - = @ / without "..".');
  }
  return {
    kind: 's3',
    endpoint: parseEndpoint(file),
    region: file.string('region', '') || 'us-east-1',
    bucket,
    prefix: prefix === '' ? '' : `${prefix}/`,
    pathStyle: file.boolean('pathStyle'),
    ca: file.string('ca', '') === '' ? undefined : readCaFile(file.path('ca'), files),
    credentials: parseCredentials(file),
  };
};

const parseEndpoint = (file: StoreFile): string => {
  const url = URL.parse(file.string('endpoint'));
  if (url === null || url.pathname !== '/' || url.search !== '' || url.username !== '') {
    throw file.error(
      '"endpoint" must be a URL without a path, query or credentials',
      'For example: https://s3.eu-central-1.amazonaws.com',
    );
  }
  if (url.protocol === 'https:') return url.origin;
  if (url.protocol === 'http:' && file.boolean('insecure') && isLoopback(url.hostname))
    return url.origin;
  throw file.error(
    '"endpoint" must use https',
    'Plain http is allowed only on loopback, with "insecure": true.',
  );
};

/** Incomplete credentials are an error, so a mistake cannot silently select another identity. */
const parseCredentials = (file: StoreFile): S3Credentials | undefined => {
  if (credentialKeys.every((key) => file.string(key, '') === '')) return undefined;
  return {
    accessKeyId: file.string('accessKeyId'),
    secretAccessKey: file.string('secretAccessKey'),
    sessionToken: file.string('sessionToken', ''),
  };
};

const readCaFile = (path: string, files: FileSystem): string =>
  readText(path, () => {
    const file = files.open(path, 'read-through-link');
    try {
      const content = Buffer.alloc(Math.min(file.status().bytes, caFileBytesMax));
      return content.subarray(0, file.read(content, 0));
    } finally {
      file.close();
    }
  });

const readText = (path: string, read: () => Buffer): string => {
  try {
    return read().toString('utf8');
  } catch (cause) {
    if (cause instanceof CodedError) throw cause;
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new CodedError('config_invalid', `${path} cannot be read: ${reason}`, {
      hint: 'Check the path and its permissions.',
      cause,
    });
  }
};
