// Input whose cost is in its framing rather than in its size. Each shape takes `edge`, which is
// -1, 0 or 1, and lies that far from the limit that applies to it.

import { headerBytesMax, headersMax } from '#base/limits.ts';
import {
  chunkBytesMin,
  pipelinedRequestsMax,
  smallChunkAllowance,
  socketLoginFramesMax,
} from '#http/limits.ts';

/** Returns Latin-1 text. `token` is empty for a client without credentials. */
type Framing = (token: string, edge: number) => string;

export const requestHead = (line: string, token: string, headers = ''): string =>
  `${line} HTTP/1.1\r\nHost: 127.0.0.1\r\n${token && `Authorization: Bearer ${token}\r\n`}${headers}\r\n`;

const chunked = (token: string, chunk: string, count: number): string =>
  `${requestHead('POST /db/query', token, 'Transfer-Encoding: chunked\r\n')}${chunk.repeat(count)}0\r\n\r\n`;

const chunkOf = (bytes: number): string => `${bytes.toString(16)}\r\n${' '.repeat(bytes)}\r\n`;

/** The first byte of a frame. */
const opcodes = { firstPart: 0x01, nextPart: 0x00, text: 0x81, ping: 0x89, pong: 0x8a };

/** With a mask of zeros. The payload must have less than 126 bytes. */
const frame = (opcode: keyof typeof opcodes, payload = ''): string =>
  `${String.fromCharCode(opcodes[opcode], 0x80 | payload.length)}\0\0\0\0${payload}`;

const upgradeHeaders = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==\r\n`;

const hello = (jwt: string): string => frame('text', JSON.stringify({ type: 'hello', jwt }));

const overSocket =
  (frames: (edge: number) => string): Framing =>
  (token, edge) =>
    requestHead('GET /', '', upgradeHeaders) + (token && hello(token)) + frames(edge);

/** The handshake logs in, so an anonymous client's frames follow a refusal. */
const overCallSocket =
  (frameOf: (id: number) => string): Framing =>
  (token) =>
    requestHead('GET /v3/socket', token, `${upgradeHeaders}Sec-WebSocket-Protocol: stockade1\r\n`) +
    Array.from({ length: 1000 }, (_, at) => frameOf(at + 1)).join('');

const smallCall = (id: number): string =>
  frame(
    'text',
    `{"id":${id},"key":"k"}\n{"requests":[{"type":"execute","stmt":{"sql":"SELECT 1"}}]}`,
  );

/** The default of ws. */
const fragmentsMax = 16 * 1024;
const smallRequest = '{"type":"request","request_id":1,"request":{"type":"close_sql","sql_id":1}}';

export const framings = {
  'pipelined chunks': (token, edge) =>
    chunked(token, chunkOf(1), smallChunkAllowance + edge).repeat(10),
  'small chunks': (token, edge) => chunked(token, chunkOf(chunkBytesMin + edge), 5000),
  'chunk extensions': (token) => chunked(token, `1${';a'.repeat(500)}\r\n \r\n`, 100),
  'pipelined requests': (token, edge) =>
    requestHead('GET /v2', token).repeat(pipelinedRequestsMax + edge),
  'pipelined headers': (token, edge) => {
    const ownHeaders = token === '' ? 1 : 2;
    const lines = Array.from(
      { length: headersMax - ownHeaders + edge },
      (_, at) => `h${at}: ${at}\r\n`,
    );
    return requestHead('GET /v2', token, lines.join('')).repeat(pipelinedRequestsMax);
  },
  'an unfinished header': (_token, edge) =>
    `GET / HTTP/1.1\r\nA: ${'a'.repeat(headerBytesMax - '/A'.length + edge)}`,
  'blank lines': () => '\r\n'.repeat(100_000),
  'large responses': (token, edge) =>
    requestHead('GET /console/console.js', token).repeat(pipelinedRequestsMax + edge),
  'interim responses': (token, edge) =>
    requestHead('POST /db/query', token, 'Expect: 100-continue\r\n').repeat(
      pipelinedRequestsMax + edge,
    ),
  'empty messages': overSocket(() => frame('text').repeat(5000)),
  'small messages': overSocket(() => frame('text', smallRequest).repeat(1000)),
  'small calls': overCallSocket(smallCall),
  'malformed calls': overCallSocket((id) => frame('text', `{"id":${id}}`)),
  'abandoned calls': overCallSocket(
    (id) => smallCall(id) + frame('text', `{"id":${id},"abandon":true}`),
  ),
  pings: overSocket(() => frame('ping').repeat(5000)),
  pongs: overSocket(() => frame('pong').repeat(5000)),
  'frames around a wrong hello': overSocket(
    (edge) => frame('ping').repeat(socketLoginFramesMax - 1 + edge) + hello('wrong').repeat(1000),
  ),
  'empty fragments': overSocket(
    (edge) => frame('firstPart') + frame('nextPart').repeat(fragmentsMax - 1 + edge),
  ),
  'fragments of one byte': overSocket(
    (edge) => frame('firstPart') + frame('nextPart', ' ').repeat(fragmentsMax - 1 + edge),
  ),
} satisfies Record<string, Framing>;
