// A minimal S3 server with fault injection. It verifies each SigV4 signature, payload hash and
// timestamp independently of the client, and enforces the rules for multipart uploads.
import { createHash, createHmac, randomBytes } from 'node:crypto';
import { createServer as createPlain, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createSecure } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { testCertificate } from '#test/http/test-api-server.ts';

interface RecordedRequest {
  readonly method: string;
  readonly url: string;
  readonly range: string | undefined;
  readonly accessKeyId: string | undefined;
}

/** An error response, a dropped connection or a truncated download. */
export type Fault = { readonly status: number; readonly code: string } | 'drop' | 'cut';

export interface S3ServerOptions {
  readonly plain?: boolean;
  readonly accessKeyId?: string;
  readonly secretAccessKey?: string;
  readonly sessionToken?: string;
  readonly region?: string;
  /** Page size of listings. */
  readonly pageNames?: number;
  /** Expect virtual-hosted-style requests. */
  readonly virtualHost?: boolean;
  /** The path of the endpoint, such as `/storage/v1/s3`. */
  readonly path?: string;
}

/** S3's minimum size for every part except the last. */
const partBytesMin = 5 * 1024 * 1024;
const skewMsMax = 15 * 60_000;

interface Upload {
  readonly key: string;
  readonly parts: Map<number, Buffer>;
}

class S3Error extends Error {
  readonly status: number;
  readonly code: string;

  constructor(status: number, code: string, message = code) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

const sha256Hex = (bytes: Buffer | string): string =>
  createHash('sha256').update(bytes).digest('hex');

/** Percent-encoding as in RFC 3986. */
const percentEncode = (text: string): string =>
  [...Buffer.from(text, 'utf8')]
    .map((byte) => {
      const character = String.fromCharCode(byte);
      return /[A-Za-z0-9._~-]/.test(character)
        ? character
        : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
    })
    .join('');

/** Returns undefined if the client disconnected. */
const readBody = async (request: IncomingMessage): Promise<Buffer | undefined> => {
  const chunks: Buffer[] = [];
  try {
    for await (const chunk of request) chunks.push(chunk as Buffer);
  } catch {
    return undefined;
  }
  return Buffer.concat(chunks);
};

/** As a bucket with Object Lock does, on a store that lacks the newer checksums. */
const requireContentMd5 = ({ headers }: IncomingMessage, body: Buffer): void => {
  if (Object.keys(headers).some((name) => name.includes('checksum')))
    throw new S3Error(501, 'NotImplemented');
  if (headers['content-md5'] !== createHash('md5').update(body).digest('base64')) {
    throw new S3Error(400, 'InvalidRequest', 'Content-MD5 is required with Object Lock');
  }
};

const sendObject = (
  object: Buffer,
  range: string | undefined,
  response: ServerResponse,
  truncate: boolean,
): void => {
  const [, first = '0', last] = /^bytes=(\d+)-(\d+)?$/.exec(range ?? '') ?? [];
  const end = Math.min(object.length, Number(last ?? object.length) + 1);
  const body = object.subarray(Number(first), end);
  if (range !== undefined)
    response.setHeader('content-range', `bytes ${first}-${end - 1}/${object.length}`);
  response.writeHead(range === undefined ? 200 : 206, { 'content-length': body.length });
  if (truncate) response.write(body.subarray(0, body.length / 2), () => response.destroy());
  else response.end(body);
};

export class S3Server {
  readonly objects = new Map<string, Buffer>();
  readonly uploads = new Map<string, Upload>();
  readonly seen: RecordedRequest[] = [];
  readonly bucket = 'backups';
  readonly ca: string;
  endpoint = '';
  /** Selects the fault to inject into a request, if any. */
  fault: (request: RecordedRequest) => Fault | undefined = () => undefined;
  /** The response to a request without a fault is not begun before this has resolved. */
  delay: (request: RecordedRequest) => Promise<unknown> | undefined = () => undefined;
  /** Replaces the response to every listing. */
  listing: string | undefined;
  /** The keys that are listed with the storage class `GLACIER`. */
  readonly cold = new Set<string>();
  /** Further valid access keys, with the same secret. */
  readonly otherKeyIds = new Set<string | undefined>();
  /** Otherwise it sends whole objects, as HTTP allows. */
  servesRanges = true;
  /** Offset of the server's clock. */
  aheadMs = 0;
  /** The largest request body received. */
  bodyBytesMax = 0;
  readonly #options: Required<S3ServerOptions>;
  readonly #server;

  constructor(options: S3ServerOptions = {}) {
    this.#options = {
      plain: false,
      accessKeyId: 'TESTKEY',
      secretAccessKey: 'test/secret+key',
      sessionToken: '',
      region: 'eu-central-1',
      pageNames: 1000,
      virtualHost: false,
      path: '',
      ...options,
    };
    const certificate = testCertificate();
    this.ca = certificate.ca;
    const onRequest = (request: IncomingMessage, response: ServerResponse): void => {
      void this.#handle(request, response);
    };
    this.#server = this.#options.plain
      ? createPlain(onRequest)
      : createSecure({ cert: certificate.cert, key: certificate.key }, onRequest);
    // Closing an idle connection could race with a request and cause an extra retry.
    this.#server.keepAliveTimeout = 0;
  }

  static async start(t: TestContext, options: S3ServerOptions = {}): Promise<S3Server> {
    const store = new S3Server(options);
    await new Promise<void>((resolve) => store.#server.listen(0, '127.0.0.1', resolve));
    const { port } = store.#server.address() as AddressInfo;
    // A host name may have a second address, which is tried if the first is slow to respond.
    const host = options.virtualHost === true ? 'localhost' : '127.0.0.1';
    store.endpoint = `${options.plain === true ? 'http' : 'https'}://${host}:${port}${store.#options.path}`;
    t.after(() => {
      store.#server.closeAllConnections();
      store.#server.close();
    });
    return store;
  }

  /** The contents of a store file for this server. */
  settings(overrides: Readonly<Record<string, unknown>> = {}): Readonly<Record<string, unknown>> {
    const { accessKeyId, secretAccessKey, region } = this.#options;
    return {
      type: 's3',
      endpoint: this.endpoint,
      region,
      bucket: this.bucket,
      pathStyle: true,
      accessKeyId,
      secretAccessKey,
      ...overrides,
    };
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await readBody(request);
    if (body === undefined) return;
    this.bodyBytesMax = Math.max(this.bodyBytesMax, body.length);
    const recorded = {
      method: request.method ?? '',
      url: request.url ?? '',
      range: request.headers.range,
      accessKeyId: /Credential=(\w+)/.exec(request.headers.authorization ?? '')?.[1],
    };
    this.seen.push(recorded);
    const fault = this.fault(recorded);
    if (fault === 'drop') {
      request.socket.destroy();
      return;
    }
    if (fault === undefined) await this.delay(recorded);
    try {
      if (typeof fault === 'object') throw new S3Error(fault.status, fault.code);
      this.#authenticate(request, body);
      if (request.method === 'PUT') requireContentMd5(request, body);
      this.#serve(request, body, response, fault === 'cut');
    } catch (error) {
      if (!(error instanceof S3Error)) throw error;
      response.writeHead(error.status, { 'content-type': 'application/xml' });
      response.end(`<Error><Code>${error.code}</Code><Message>${error.message}</Message></Error>`);
    }
  }

  /** Recomputes the signature from the received request. */
  #authenticate({ method, url = '', headers }: IncomingMessage, body: Buffer): void {
    const { accessKeyId, secretAccessKey, sessionToken, region } = this.#options;
    const authorization =
      /^AWS4-HMAC-SHA256 Credential=([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w{64})$/.exec(
        headers.authorization ?? '',
      );
    if (authorization === null) throw new S3Error(403, 'AccessDenied', 'no signature');
    const [, credential = '', names = '', signature = ''] = authorization;
    const [key, day = '', scopeRegion, service, end] = credential.split('/');
    if (key !== accessKeyId && !this.otherKeyIds.has(key))
      throw new S3Error(403, 'InvalidAccessKeyId');
    const time = String(headers['x-amz-date']);
    const scoped = scopeRegion === region && service === 's3' && end === 'aws4_request';
    if (!scoped || !time.startsWith(day)) throw new S3Error(400, 'AuthorizationHeaderMalformed');
    const requestMs = Date.parse(
      time.replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/, '$1-$2-$3T$4:$5:$6Z'),
    );
    if (!(Math.abs(Date.now() + this.aheadMs - requestMs) < skewMsMax)) {
      throw new S3Error(403, 'RequestTimeTooSkewed');
    }
    if (String(headers['x-amz-security-token'] ?? '') !== sessionToken) {
      throw new S3Error(403, 'InvalidToken');
    }
    const signed = names.split(';');
    const requiredHeaders = [
      'host',
      ...Object.keys(headers).filter((name) => name.startsWith('x-amz-')),
    ];
    if (requiredHeaders.some((name) => !signed.includes(name)))
      throw new S3Error(403, 'AccessDenied');
    const payload = String(headers['x-amz-content-sha256']);
    if (payload !== sha256Hex(body)) throw new S3Error(400, 'XAmzContentSHA256Mismatch');
    const [path = '', query = ''] = url.split('?');
    const pairs = query === '' ? [] : query.split('&').map((pair) => pair.split('='));
    const canonicalQuery = pairs
      .map(([name = '', value = '']) => {
        return `${percentEncode(decodeURIComponent(name))}=${percentEncode(decodeURIComponent(value))}`;
      })
      .sort()
      .join('&');
    const canonicalPath = path.split('/').map((part) => percentEncode(decodeURIComponent(part)));
    let canonical = `${method}\n${canonicalPath.join('/')}\n${canonicalQuery}\n`;
    for (const name of [...signed].sort()) canonical += `${name}:${String(headers[name])}\n`;
    canonical += `\n${[...signed].sort().join(';')}\n${payload}`;
    const scope = `${day}/${region}/s3/aws4_request`;
    let secret = Buffer.from(`AWS4${secretAccessKey}`);
    for (const step of [day, region, 's3', 'aws4_request']) {
      secret = createHmac('sha256', secret).update(step).digest();
    }
    const text = `AWS4-HMAC-SHA256\n${time}\n${scope}\n${sha256Hex(canonical)}`;
    const expected = createHmac('sha256', secret).update(text).digest('hex');
    if (signature !== expected) throw new S3Error(403, 'SignatureDoesNotMatch');
  }

  #serve(
    { method, url = '', headers }: IncomingMessage,
    body: Buffer,
    response: ServerResponse,
    truncate: boolean,
  ): unknown {
    const { pathname, searchParams } = new URL(url, this.endpoint);
    const path = decodeURIComponent(pathname);
    const root = this.#options.path + (this.#options.virtualHost ? '/' : `/${this.bucket}/`);
    const host = String(headers.host).split('.')[0];
    if (!path.startsWith(root) || (this.#options.virtualHost && host !== this.bucket)) {
      throw new S3Error(404, 'NoSuchBucket');
    }
    const key = path.slice(root.length);
    const xml = (text: string): void => {
      response.writeHead(200, { 'content-type': 'application/xml' });
      response.end(text);
    };
    const uploadId = searchParams.get('uploadId');
    const upload = uploadId === null ? undefined : this.uploads.get(uploadId);
    if (uploadId !== null && upload?.key !== key) throw new S3Error(404, 'NoSuchUpload');
    const operation = `${method} ${upload === undefined ? '' : 'upload'}`.trim();
    switch (operation) {
      case 'GET': {
        if (key === '') return xml(this.listing ?? this.#list(searchParams));
        const object = this.objects.get(key);
        if (object === undefined) throw new S3Error(404, 'NoSuchKey');
        return sendObject(
          object,
          this.servesRanges ? headers.range : undefined,
          response,
          truncate,
        );
      }
      case 'PUT':
        this.objects.set(key, body);
        return void response.writeHead(200, { etag: `"${sha256Hex(body).slice(0, 32)}"` }).end();
      case 'DELETE':
        this.objects.delete(key);
        return void response.writeHead(204).end();
      case 'POST': {
        if (!searchParams.has('uploads')) throw new S3Error(400, 'InvalidRequest');
        const id = `${randomBytes(8).toString('hex')}&+`;
        this.uploads.set(id, { key, parts: new Map() });
        return xml(`<R><UploadId>${id.replace('&', '&amp;')}</UploadId></R>`);
      }
      case 'PUT upload':
        upload?.parts.set(Number(searchParams.get('partNumber')), body);
        return void response.writeHead(200, { etag: `"${sha256Hex(body).slice(0, 32)}"` }).end();
      case 'DELETE upload':
        this.uploads.delete(uploadId ?? '');
        return void response.writeHead(204).end();
      case 'POST upload':
        this.#complete(uploadId ?? '', body.toString());
        return xml(
          `<CompleteMultipartUploadResult><Key>${key}</Key></CompleteMultipartUploadResult>`,
        );
      default:
        throw new S3Error(405, 'MethodNotAllowed');
    }
  }

  #list(parameters: URLSearchParams): string {
    if (parameters.get('list-type') !== '2') throw new S3Error(400, 'InvalidArgument');
    const prefix = parameters.get('prefix') ?? '';
    const after = parameters.get('continuation-token') ?? '';
    const names = [...this.objects.keys()]
      .filter((name) => name.startsWith(prefix) && name > after)
      .sort();
    const page = names.slice(0, this.#options.pageNames);
    const isTruncated = names.length > page.length;
    const contents = page.map((name) => {
      const escaped = name.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
      const size = this.objects.get(name)?.length;
      const storageClass = this.cold.has(name) ? 'GLACIER' : 'STANDARD';
      return `<Contents><Key>${escaped}</Key><Size>${size}</Size><StorageClass>${storageClass}</StorageClass></Contents>`;
    });
    const next = isTruncated ? `<NextContinuationToken>${page.at(-1)}</NextContinuationToken>` : '';
    return `<ListBucketResult><IsTruncated>${isTruncated}</IsTruncated>${next}${contents.join('')}</ListBucketResult>`;
  }

  #complete(id: string, list: string): void {
    const upload = this.uploads.get(id);
    if (upload === undefined) throw new S3Error(404, 'NoSuchUpload');
    const partElements = list.split('<Part>').slice(1);
    const bodies = partElements.map((xml, index) => {
      const number = /<PartNumber>(\d+)</.exec(xml)?.[1];
      const tag = /<ETag>(?:"|&quot;)(\w+)/.exec(xml)?.[1];
      const part = upload.parts.get(Number(number));
      if (Number(number) !== index + 1) throw new S3Error(400, 'InvalidPartOrder');
      if (part === undefined || sha256Hex(part).slice(0, 32) !== tag)
        throw new S3Error(400, 'InvalidPart');
      const isLast = index === partElements.length - 1;
      if (!isLast && part.length < partBytesMin) throw new S3Error(400, 'EntityTooSmall');
      return part;
    });
    if (bodies.length === 0) throw new S3Error(400, 'MalformedXML');
    this.objects.set(upload.key, Buffer.concat(bodies));
    this.uploads.delete(id);
  }
}
