// The interface and settings of a backup store: a flat namespace of atomically written objects.
import { readBounded } from '#base/io/file-streams.ts';

/** A local file to upload. It is read in chunks, possibly more than once. */
export interface UploadSource {
  readonly bytes: number;
  /** Fills `into` starting at file offset `position` and returns the number of bytes read. */
  read(into: Uint8Array, position: number): number;
}

export interface StoredObject {
  readonly name: string;
  readonly bytes: number;
  /** Set if its storage class is one from which S3 serves no downloads, such as Glacier. */
  readonly isCold?: true;
}

/** Offsets in an object, by default those of all of it. `end` is exclusive. */
export interface ByteRange {
  readonly start?: number;
  readonly end?: number;
}

/** Makes one request, and may repeat it. */
export type Attempt = <Value>(request: () => Promise<Value>) => Promise<Value>;

/** Methods fail with CodedError `store_failed`, or `disk_full` for a full directory store. */
export interface BackupStore {
  /** The location, for messages and logs. Contains no credentials. */
  readonly description: string;
  /** Lists all objects, including unrelated ones, in no particular order. */
  list(attemptPage?: Attempt): Promise<readonly StoredObject[]>;
  /**
   * Creates or replaces an object. `onProgress` receives the total bytes uploaded so far, and
   * `attempt` makes each request of the upload.
   */
  put(
    name: string,
    source: UploadSource,
    onProgress?: (bytes: number) => void,
    attempt?: Attempt,
  ): Promise<void>;
  /** Streams an object. A truncated transfer is an error. */
  get(name: string, range?: ByteRange): AsyncIterable<Buffer>;
  /** Deletes an object. Succeeds if it does not exist. */
  remove(name: string): Promise<void>;
  close(): void;
}

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  /** Empty for long-term credentials. */
  readonly sessionToken: string;
}

export interface S3Settings {
  readonly kind: 's3';
  readonly endpoint: string;
  readonly region: string;
  readonly bucket: string;
  /** Prepended to object names. Empty, or ends with a slash. */
  readonly prefix: string;
  /** Use `https://host/bucket/name` instead of `https://bucket.host/name`. */
  readonly pathStyle: boolean;
  /** Trusted CA certificates in PEM. Undefined selects the default CAs. */
  readonly ca: string | undefined;
  /** Undefined selects the AWS SDK's default credential chain. */
  readonly credentials: S3Credentials | undefined;
}

export interface EncryptionSettings {
  /** The age public keys that new backups are encrypted to. Absent: no encryption. */
  readonly recipients?: readonly string[];
  /** The file of age private keys. It is read only to restore or verify a backup. */
  readonly identityFile?: string;
}

/** May contain credentials: log {@link describeStore} instead. */
export type StoreSettings = ({ readonly kind: 'directory'; readonly path: string } | S3Settings) &
  EncryptionSettings;

/** The location of a store, without credentials. */
export const describeStore = (settings: StoreSettings): string =>
  settings.kind === 'directory'
    ? settings.path
    : `s3://${settings.bucket}/${settings.prefix} at ${new URL(settings.endpoint).host}`;

/** Stores a small object. */
export const writeObject = (store: BackupStore, name: string, content: Buffer): Promise<void> =>
  store.put(name, {
    bytes: content.length,
    read: (into, position) => content.copy(into, 0, position),
  });

/** Downloads a small object. What exceeds `bytesMax` is left out. */
export const readObject = async (
  store: BackupStore,
  name: string,
  bytesMax: number,
): Promise<Buffer> => (await readBounded(store.get(name), bytesMax)).subarray(0, bytesMax);
