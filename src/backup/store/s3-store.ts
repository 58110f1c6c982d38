// A backup store in an S3-compatible bucket. The AWS SDK signs and retries requests and finds
// credentials. It takes about 25 MiB, so only `openStore` imports this module, on demand.
import { hash } from 'node:crypto';
import type { ProxyEnv } from 'node:http';
import { Agent } from 'node:https';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type CompletedPart, type CompleteMultipartUploadRequest, S3 } from '@aws-sdk/client-s3';
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import { CodedError } from '#base/errors.ts';
import { backoffMs } from '#base/io/timers.ts';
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
import { detailsOf, storeError } from './s3-errors.ts';
import { failureOf, StoreError } from './store-error.ts';

type Environment = Readonly<Record<string, string | undefined>>;

const mib = 1024 * 1024;
/** Larger files use a multipart upload. One part is in memory at a time. */
const partBytesMin = 8 * mib;
const partBytesMax = 64 * mib;
/** S3's limit on the parts of one object. */
const partsMax = 10_000;
/** Limit on XML responses, which the SDK buffers. */
const responseBytesMax = 2 * mib;
/** Enough for the largest part at 1 Mbit/s. */
const requestTimeoutMs = 10 * 60_000;
const attemptsMax = 4;
const completionRetry = { firstMs: 250, maxMs: 15_000 };
/** After no response, or one with these statuses, the store may still be working on a request. */
const unknownOutcomes = [0, 500, 502, 504];
const coldClasses: ReadonlySet<string | undefined> = new Set(['GLACIER', 'DEEP_ARCHIVE']);

/** For how long the store may be silent. */
interface Silence {
  readonly usualMs: number;
  /** While it joins the parts of an upload, which takes minutes at Google and with Ceph. */
  readonly completionMs: number;
}

const defaultSilence: Silence = { usualMs: 30_000, completionMs: requestTimeoutMs };

const attemptOnce: Attempt = (request) => request();

/** The smallest part size that keeps a file within S3's limit on the number of parts. */
export const choosePartBytes = (bytes: number): number =>
  Math.min(partBytesMax, Math.max(partBytesMin, Math.ceil(bytes / partsMax)));

export class S3Store implements BackupStore {
  readonly description: string;
  readonly #settings: S3Settings;
  readonly #signal: AbortSignal;
  readonly #environment: Environment;
  readonly #silence: Silence;
  readonly #s3: S3;

  /**
   * Sends no request. `signal` cancels current and future requests.
   *
   * @throws CodedError `config_invalid` if the proxy in `environment` is invalid
   */
  constructor(
    settings: S3Settings,
    signal: AbortSignal,
    environment: Environment = {},
    silence = defaultSilence,
  ) {
    this.description = describeStore(settings);
    this.#settings = settings;
    this.#signal = signal;
    this.#environment = environment;
    this.#silence = silence;
    this.#s3 = createClient(settings, environment, silence.usualMs);
  }

  list(attemptPage = attemptOnce): Promise<readonly StoredObject[]> {
    return this.#list('', attemptPage);
  }

  async #list(namePrefix: string, attemptPage: Attempt): Promise<readonly StoredObject[]> {
    const { bucket, prefix } = this.#settings;
    const objects: StoredObject[] = [];
    const usedTokens = new Set<string | undefined>();
    let token: string | undefined;
    while (!usedTokens.has(token)) {
      usedTokens.add(token);
      const input = { Bucket: bucket, Prefix: prefix + namePrefix, ContinuationToken: token };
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
    attempt = attemptOnce,
  ): Promise<void> {
    if (source.bytes > partBytesMin) {
      await this.#putMultipart(name, source, attempt, onProgress);
      return;
    }
    const input = { ...this.#locate(name), ...readPart(source, 0, source.bytes) };
    await attempt(() => this.#call((options) => this.#s3.putObject(input, options)));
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
    await this.#call((options) =>
      this.#s3.deleteObject(this.#locate(name), options).catch((cause: unknown) => {
        // Unlike AWS, Google's store reports an object that is already gone.
        const { code, status } = detailsOf(cause);
        if (status !== 404 || code === 'NoSuchBucket') throw cause;
      }),
    );
  }

  close(): void {
    this.#s3.destroy();
  }

  async #putMultipart(
    name: string,
    source: UploadSource,
    attempt: Attempt,
    onProgress?: (bytes: number) => void,
  ): Promise<void> {
    const object = this.#locate(name);
    const created = await attempt(() =>
      this.#call((options) => this.#s3.createMultipartUpload(object, options)),
    );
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
        const response = await attempt(() =>
          this.#call((options) => this.#s3.uploadPart(part, options)),
        );
        parts.push({ PartNumber: part.PartNumber, ETag: response.ETag });
        onProgress?.(offset + part.Body.length);
      }
      const input = { ...upload, MultipartUpload: { Parts: parts } };
      await this.#complete({ name, bytes: source.bytes }, input, attempt);
    } catch (error) {
      // Abandoned parts are billed, so abort the upload even after cancellation.
      const abortSignal = AbortSignal.timeout(this.#silence.usualMs);
      await this.#s3.abortMultipartUpload(upload, { abortSignal }).catch(() => undefined);
      throw error;
    }
  }

  /**
   * Has the store join the parts. If the response is lost, that work goes on, and the store refuses
   * a repeat both meanwhile and afterwards. Then only the object itself shows success.
   */
  #complete(
    object: StoredObject,
    input: CompleteMultipartUploadRequest,
    attempt: Attempt,
  ): Promise<void> {
    const { completionMs } = this.#silence;
    let requests = 0;
    let waitUntilMs: number | undefined;
    const send = async (options: { abortSignal: AbortSignal }): Promise<void> => {
      // The SDK has one idle timeout for all requests of a client.
      const client = createClient(this.#settings, this.#environment, completionMs);
      try {
        await client.completeMultipartUpload(input, options);
      } catch (cause) {
        const { status, attempts } = detailsOf(cause);
        requests += attempts;
        if (unknownOutcomes.includes(status) || (status === 404 && requests > 1))
          waitUntilMs ??= performance.now() + completionMs;
        throw cause;
      } finally {
        client.destroy();
      }
    };
    return attempt(async () => {
      for (let failures = 1; ; failures++) {
        try {
          return await this.#call(send);
        } catch (error) {
          if (waitUntilMs === undefined || this.#signal.aborted) throw error;
          if (await this.#isListed(object)) return;
          if (performance.now() >= waitUntilMs) throw error;
        }
        // After a cancellation, the next request fails with a coded error.
        const signal = this.#signal;
        await sleep(backoffMs(completionRetry, failures), undefined, { signal }).catch(
          () => undefined,
        );
      }
    });
  }

  /** False also if the store cannot tell now. */
  async #isListed({ name, bytes }: StoredObject): Promise<boolean> {
    const listed = await this.#list(name, attemptOnce).catch(() => []);
    return listed.some((object) => object.name === name && object.bytes === bytes);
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

const createClient = (settings: S3Settings, environment: Environment, idleMs: number): S3 => {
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
      connectionTimeout: defaultSilence.usualMs,
      socketTimeout: idleMs,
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
