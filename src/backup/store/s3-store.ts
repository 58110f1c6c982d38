// A backup store in an S3-compatible bucket. The AWS SDK signs and retries requests and finds
// credentials. It takes about 25 MiB, so only `openStore` imports this module, on demand.
import { hash } from 'node:crypto';
import type { ProxyEnv } from 'node:http';
import { Agent } from 'node:https';
import { Readable } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import { type CompletedPart, S3, S3ServiceException } from '@aws-sdk/client-s3';
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import { CodedError } from '#base/errors.ts';
import { jobChainBytes, withBoundedContext } from '#security/tls/secure-context.ts';
import {
  type Attempt,
  type BackupStore,
  type ByteRange,
  describeStore,
  type S3Settings,
  type StoredObject,
  type UploadSource,
} from './backup-store.ts';
import { failureOf, StoreError, type StoreFailure } from './store-error.ts';

type Environment = Readonly<Record<string, string | undefined>>;

const mib = 1024 * 1024;
/** Larger files use a multipart upload. One part is in memory at a time. */
const partBytesMin = 8 * mib;
const partBytesMax = 64 * mib;
/** S3's limit on the parts of one object. */
const partsMax = 10_000;
/** Limit on XML responses, which the SDK buffers. */
const responseBytesMax = 2 * mib;
const idleTimeoutMs = 30_000;
/** Enough for the largest part at 1 Mbit/s. */
const requestTimeoutMs = 10 * 60_000;
const attemptsMax = 4;
const coldClasses: ReadonlySet<string | undefined> = new Set(['GLACIER', 'DEEP_ARCHIVE']);

/** The smallest part size that keeps a file within S3's limit on the number of parts. */
export const choosePartBytes = (bytes: number): number =>
  Math.min(partBytesMax, Math.max(partBytesMin, Math.ceil(bytes / partsMax)));

export class S3Store implements BackupStore {
  readonly description: string;
  readonly #settings: S3Settings;
  readonly #signal: AbortSignal;
  readonly #s3: S3;

  /**
   * Sends no request. `signal` cancels current and future requests.
   *
   * @throws CodedError `config_invalid` if the proxy in `environment` is invalid
   */
  constructor(settings: S3Settings, signal: AbortSignal, environment: Environment = {}) {
    this.description = describeStore(settings);
    this.#settings = settings;
    this.#signal = signal;
    this.#s3 = createClient(settings, environment);
  }

  async list(attemptPage: Attempt = (request) => request()): Promise<readonly StoredObject[]> {
    const { bucket, prefix } = this.#settings;
    const objects: StoredObject[] = [];
    const usedTokens = new Set<string | undefined>();
    let token: string | undefined;
    while (!usedTokens.has(token)) {
      usedTokens.add(token);
      const input = { Bucket: bucket, Prefix: prefix, ContinuationToken: token };
      const page = await attemptPage(() =>
        this.#call((options) => this.#s3.listObjectsV2(input, options)),
      );
      for (const { Key: key, Size: bytes, StorageClass: storageClass } of page.Contents ?? []) {
        if (!key?.startsWith(prefix) || bytes === undefined) continue;
        const isCold = coldClasses.has(storageClass);
        objects.push({ name: key.slice(prefix.length), bytes, ...(isCold && { isCold }) });
      }
      // The SDK parses any other page, such as that of a web server, as a listing without fields.
      const isListing = (page.IsTruncated ?? page.Name ?? page.Contents) !== undefined;
      if (isListing && page.IsTruncated !== true) return objects;
      token = page.NextContinuationToken;
    }
    throw new CodedError('store_failed', `the listing of ${this.description} is incomplete`, {
      hint: 'Check that "endpoint" is the S3 API of the store, and that it has ListObjectsV2.',
    });
  }

  async put(
    name: string,
    source: UploadSource,
    onProgress?: (bytes: number) => void,
  ): Promise<void> {
    if (source.bytes > partBytesMin) {
      await this.#putMultipart(name, source, onProgress);
      return;
    }
    const input = { ...this.#locate(name), ...readPart(source, 0, source.bytes) };
    await this.#call((options) => this.#s3.putObject(input, options));
    onProgress?.(source.bytes);
  }

  async *get(name: string, { start = 0, end }: ByteRange = {}): AsyncGenerator<Buffer> {
    const isWhole = start === 0 && end === undefined;
    const range = isWhole ? undefined : `bytes=${start}-${end === undefined ? '' : end - 1}`;
    // A large download may take hours, so only the idle timeout applies to the body.
    const { Body: body, ContentRange: servedRange } = await this.#call(() =>
      this.#s3.getObject({ ...this.#locate(name), Range: range }, { abortSignal: this.#signal }),
    );
    try {
      if (!(body instanceof Readable)) throw new Error('the response has no body');
      // HTTP allows a server to ignore the range.
      yield* servedRange === undefined ? sliceChunks(body, start, end) : body;
    } catch (cause) {
      const message = `the download from ${this.description} was interrupted: ${String(cause)}`;
      throw new StoreError('disconnected', message, { hint: 'Try again.', cause });
    }
  }

  async remove(name: string): Promise<void> {
    await this.#call((options) => this.#s3.deleteObject(this.#locate(name), options));
  }

  close(): void {
    this.#s3.destroy();
  }

  async #putMultipart(
    name: string,
    source: UploadSource,
    onProgress?: (bytes: number) => void,
  ): Promise<void> {
    const object = this.#locate(name);
    const created = await this.#call((options) => this.#s3.createMultipartUpload(object, options));
    const upload = { ...object, UploadId: created.UploadId };
    try {
      const parts: CompletedPart[] = [];
      const partBytes = choosePartBytes(source.bytes);
      for (let offset = 0; offset < source.bytes; offset += partBytes) {
        const part = {
          ...upload,
          PartNumber: parts.length + 1,
          ...readPart(source, offset, partBytes),
        };
        const response = await this.#call((options) => this.#s3.uploadPart(part, options));
        parts.push({ PartNumber: part.PartNumber, ETag: response.ETag });
        onProgress?.(offset + part.Body.length);
      }
      const input = { ...upload, MultipartUpload: { Parts: parts } };
      await this.#call((options) => this.#s3.completeMultipartUpload(input, options));
    } catch (error) {
      // Abandoned parts are billed, so abort the upload even after cancellation.
      const abortSignal = AbortSignal.timeout(idleTimeoutMs);
      await this.#s3.abortMultipartUpload(upload, { abortSignal }).catch(() => undefined);
      throw error;
    }
  }

  #locate(name: string) {
    return { Bucket: this.#settings.bucket, Key: this.#settings.prefix + name };
  }

  /** Runs an SDK call with a deadline that covers its retries, and translates its error. */
  async #call<T>(request: (options: { abortSignal: AbortSignal }) => Promise<T>): Promise<T> {
    const deadline = AbortSignal.timeout(attemptsMax * requestTimeoutMs);
    const send = () =>
      request({ abortSignal: AbortSignal.any([this.#signal, deadline]) }).catch(
        (error: unknown) => {
          throw storeError(this.description, error);
        },
      );
    try {
      return await send();
    } catch (error) {
      if (failureOf(error) === 'refused' && (await this.#renewCredentials())) return send();
      throw error;
    }
  }

  /**
   * Asks the credential chain again, and returns whether it has other credentials now. The SDK
   * keeps those from a file forever, because the file does not say when they expire.
   */
  async #renewCredentials(): Promise<boolean> {
    const { credentials } = this.#s3.config;
    try {
      return !isDeepStrictEqual(await credentials(), await credentials({ forceRefresh: true }));
    } catch {
      // The caller reports the refusal, and the next one asks again.
      return false;
    }
  }
}

/** Gives Node's proxy support two conventions of curl: a default scheme, and whole domains. */
const proxyEnvOf = (environment: Environment): ProxyEnv => {
  const proxy = environment['https_proxy'] || environment['HTTPS_PROXY'];
  if (!proxy) return {};
  const url = URL.parse(proxy.includes('://') ? proxy : `http://${proxy}`);
  if (url === null || !/^https?:$/.test(url.protocol)) {
    // The value may contain a password.
    throw new CodedError('config_invalid', 'HTTPS_PROXY is not an http or https URL', {
      hint: 'Use the form http://USER:PASSWORD@HOST:PORT, and percent-encode the password.',
    });
  }
  const hosts = (environment['no_proxy'] || environment['NO_PROXY'] || '').match(/[^\s,]+/g) ?? [];
  return { HTTPS_PROXY: url.href, NO_PROXY: hosts.flatMap((host) => [host, `.${host}`]).join() };
};

const createClient = (settings: S3Settings, environment: Environment): S3 => {
  const { endpoint, region, pathStyle, ca, credentials } = settings;
  const proxyEnv = proxyEnvOf(environment);
  const client = new S3({
    endpoint,
    region,
    forcePathStyle: pathStyle,
    credentials:
      credentials === undefined ? defaultProvider({ ignoreCache: true }) : { ...credentials },
    maxAttempts: attemptsMax,
    // The SDK rejects an explicit endpoint if the environment enables either of these.
    useFipsEndpoint: false,
    useDualstackEndpoint: false,
    // Many S3-compatible services lack CRC checksums. The signature and the manifest each include
    // a SHA-256 of the content.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: false,
    requestHandler: {
      httpsAgent: new Agent({
        keepAlive: true,
        proxyEnv,
        ...withBoundedContext({ minVersion: 'TLSv1.2', ca }, jobChainBytes),
      }),
      connectionTimeout: idleTimeoutMs,
      socketTimeout: idleTimeoutMs,
      requestTimeout: requestTimeoutMs,
      throwOnRequestTimeout: true,
    },
  });
  client.middlewareStack.add(
    (next, { commandName }) =>
      async (args) => {
        const result = await next(args);
        const response = result.response as { statusCode: number; body: Readable };
        const isDownload = commandName === 'GetObjectCommand' && response.statusCode < 300;
        if (!isDownload) response.body = Readable.from(limitSize(response.body));
        return result;
      },
    { name: 'limitResponseSize', step: 'deserialize', priority: 'low' },
  );
  return client;
};

async function* limitSize(body: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > responseBytesMax) throw new Error(`the response exceeds ${responseBytesMax} bytes`);
    yield chunk;
  }
}

async function* sliceChunks(
  chunks: AsyncIterable<Buffer>,
  start: number,
  end = Number.POSITIVE_INFINITY,
): AsyncGenerator<Buffer> {
  let position = 0;
  for await (const chunk of chunks) {
    const wanted = chunk.subarray(Math.max(0, start - position), end - position);
    if (wanted.length > 0) yield wanted;
    position += chunk.length;
    if (position > end) return;
  }
}

/** Object Lock demands a checksum with each upload, and MD5 is the one that all stores know. */
const readPart = (source: UploadSource, offset: number, bytes: number) => {
  const part = Buffer.alloc(Math.min(bytes, source.bytes - offset));
  if (source.read(part, offset) === part.length) {
    return { Body: part, ContentMD5: hash('md5', part, 'base64') };
  }
  throw new CodedError('storage_failed', 'the local backup file is truncated', {
    hint: 'Check the disk.',
  });
};

const hints: readonly (readonly [errorCode: RegExp, hint: string])[] = [
  [
    /CredentialsProvider/,
    'Set "accessKeyId" and "secretAccessKey" in the store file, or provide AWS credentials through the environment, a profile or an IAM role.',
  ],
  [/RequestTimeTooSkewed/, "Synchronize this machine's clock."],
  [/SignatureDoesNotMatch/, 'Check "secretAccessKey" and "region" in the store file.'],
  [/InvalidAccessKeyId/, 'Check "accessKeyId" in the store file.'],
  [/AccessDenied/, 'Allow the credentials to list, read, write and delete under the prefix.'],
  [/ExpiredToken/, 'Renew the credentials. A node reads their file again by itself.'],
  [
    /InvalidObjectState/,
    'Bring the object back from cold storage, and let no lifecycle rule move objects there.',
  ],
  [/SlowDown/, 'The store limits the rate of requests. Try again later.'],
  [/NoSuchBucket/, 'Create the bucket first.'],
  [/Redirect|AuthorizationHeader/, 'Set the endpoint and region to those of the bucket.'],
  [/ERR_PROXY/, 'Check HTTPS_PROXY, or add the host of the store to NO_PROXY.'],
  [/CERT|SELF_SIGNED|UNABLE_TO_/, 'Set "ca" in the store file to the CA of the endpoint.'],
];

const busyCodes = /SlowDown|Throttl|TooManyRequests|RequestLimitExceeded|RequestTimeout/;
const connectionCodes =
  /^(?:ECONN\w+|EPIPE|ETIMEDOUT|E(?:HOST|NET)(?:UNREACH|DOWN)|EAI_AGAIN|ENOTFOUND|TimeoutError)$/;

/** `status` is that of the HTTP response, or 0 without one. */
const failureFrom = (code: string, status: number): StoreFailure => {
  if (connectionCodes.test(code)) return 'disconnected';
  if (busyCodes.test(code) || [408, 429, 500, 502, 503, 504].includes(status)) return 'busy';
  return status >= 400 && status < 500 && status !== 404 ? 'refused' : 'other';
};

/** The SDK's error is not attached as the cause: it can quote the request and its session token. */
const storeError = (store: string, cause: unknown): CodedError => {
  // The page of a proxy is no S3ServiceException, but its error has the metadata too.
  const error: NodeJS.ErrnoException & Partial<Pick<S3ServiceException, '$metadata'>> =
    cause instanceof Error ? cause : new Error(String(cause));
  const code = error.code ?? error.name;
  const status =
    cause instanceof S3ServiceException ? `HTTP ${cause.$metadata.httpStatusCode}, ` : '';
  const detail = error.message.replace(/\n.*/s, '').slice(0, 300);
  const hint = hints.find(([pattern]) => pattern.test(code))?.[1];
  const failure = failureFrom(code, error.$metadata?.httpStatusCode ?? 0);
  return new StoreError(failure, `request to ${store} failed: ${status}${code}: ${detail}`, {
    hint: hint ?? 'Check that the store is running and that "endpoint" is correct.',
  });
};
