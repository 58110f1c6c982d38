// Recognises the head of a request in its plainest form: one that every reader of HTTP takes the
// same way (RFC 9112). It refuses nothing: what it does not recognise is for Node's parser, so this
// file is an optimisation and no second opinion. A property test holds it to Node's parser.
import { headersMax } from '#limits.ts';

/** Of a request whose head has arrived whole. */
export interface PlainHead {
  readonly method: 'GET' | 'POST';
  /** A path, perhaps with a query. */
  readonly url: string;
  /** By lower-case name. */
  readonly headers: Readonly<Record<string, string>>;
  /** Names as they were sent and values, in turn. */
  readonly rawHeaders: readonly string[];
  /** Where the body begins, and how long it is. */
  readonly bodyStart: number;
  readonly bodyBytes: number;
  /** Its client asks no more on this connection. */
  readonly isLast: boolean;
}

const headEnd = Buffer.from('\r\n\r\n');
const postStart = 'POST /';
const getStart = 'GET /';
const versionEnd = ' HTTP/1.1';
/** Printable ASCII, and lines that end as they should. */
const plainText = /^(?:[\x20-\x7e]+\r\n)+$/;
const plainName = /^[A-Za-z0-9-]+$/;
const plainLength = /^(?:0|[1-9]\d{0,6})$/;

/** What says how the rest of the message or connection is to be read, or has a form of its own. */
const notPlain: ReadonlySet<string> = new Set([
  'set-cookie',
  'transfer-encoding',
  'te',
  'trailer',
  'upgrade',
  'expect',
  'keep-alive',
  'proxy-connection',
  'http2-settings',
]);

/** A header's name as it was sent, and in lower case. */
interface Name {
  readonly spelled: string;
  readonly name: string;
}

/** Names as clients spell them: found by their length, they need not be cut out and hashed. */
const usualNames = Map.groupBy(
  [
    'Host',
    'Authorization',
    'Content-Type',
    'Content-Length',
    'Connection',
    'Accept',
    'Accept-Encoding',
    'Accept-Language',
    'User-Agent',
    'Idempotency-Key',
  ].flatMap((spelled): Name[] => {
    const name = spelled.toLowerCase();
    return [
      { spelled, name },
      { spelled: name, name },
    ];
  }),
  ({ name }) => name.length,
);

/** The name from `start` to `end`; undefined when it is none that is plain. */
const nameAt = (text: string, start: number, end: number): Name | undefined => {
  const usual = usualNames.get(end - start)?.find(({ spelled }) => text.startsWith(spelled, start));
  if (usual !== undefined) return usual;
  const spelled = text.slice(start, end);
  const name = spelled.toLowerCase();
  return plainName.test(spelled) && !notPlain.has(name) ? { spelled, name } : undefined;
};

/** What a connection header may say here, and whether the connection ends with the answer. */
const plainConnections: ReadonlyMap<string, boolean> = new Map([
  ['keep-alive', false],
  ['close', true],
]);

/**
 * The head at the start of `bytes`; undefined when it is not plain, or not there whole.
 *
 * @param bytesMax a longer head is not plain
 */
export const plainHeadFrom = (bytes: Buffer, bytesMax: number): PlainHead | undefined => {
  const end = bytes.indexOf(headEnd);
  if (end < 0 || end > bytesMax) return undefined;
  const text = bytes.toString('latin1', 0, end + 2);
  if (!plainText.test(text)) return undefined;
  const method = text.startsWith(postStart)
    ? 'POST'
    : text.startsWith(getStart)
      ? 'GET'
      : undefined;
  const lineEnd = text.indexOf('\r');
  if (method === undefined || !text.startsWith(versionEnd, lineEnd - versionEnd.length)) {
    return undefined;
  }
  const url = text.slice(method.length + 1, lineEnd - versionEnd.length);
  if (url.includes(' ') || url.includes('#')) return undefined;
  const headers: Record<string, string> = {};
  const rawHeaders: string[] = [];
  for (let at = lineEnd + 2; at < text.length; ) {
    const next = text.indexOf('\r', at);
    const colon = text.indexOf(':', at);
    if (colon < 0 || colon > next || text[colon + 1] !== ' ') return undefined;
    const found = nameAt(text, at, colon);
    if (found === undefined) return undefined;
    const { spelled, name } = found;
    const value = text.slice(colon + 2, next);
    if (Object.hasOwn(headers, name) || value.trim() !== value) return undefined;
    if (rawHeaders.length >= 2 * headersMax) return undefined;
    headers[name] = value;
    rawHeaders.push(spelled, value);
    at = next + 2;
  }
  const { connection = 'keep-alive', 'content-length': length } = headers;
  const isLast = plainConnections.get(connection.toLowerCase());
  if (isLast === undefined || headers['host'] === undefined) return undefined;
  // A GET brings no body, and a POST says how long its body is.
  if (length === undefined ? method === 'POST' : method === 'GET' || !plainLength.test(length)) {
    return undefined;
  }
  const bodyBytes = Number(length ?? 0);
  const bodyStart = end + headEnd.length;
  return { method, url, headers, rawHeaders, bodyStart, bodyBytes, isLast };
};
