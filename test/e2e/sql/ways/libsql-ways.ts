// The ways in that speak libSQL's protocol: each kind of request, on each transport.
import { randomUUID } from 'node:crypto';
import { closeStream, openStream } from '#test/http/hrana/socket-client.ts';
import { type Entrance, replyFrom } from './entrance.ts';
import {
  inTransactions,
  joinReplies,
  oneByOne,
  type Parameter,
  type Reply,
  type Script,
  type Statement,
  type Trait,
  textOf,
  type Way,
} from './way.ts';

const libsql = ['libsql', 'asks for keys'] as const;

const argumentOf = (value: Parameter): object => {
  if (value === null) return { type: 'null' };
  if (typeof value === 'string') return { type: 'text', value };
  if (typeof value !== 'number')
    return { type: 'blob', base64: Buffer.from(value).toString('base64') };
  return Number.isInteger(value)
    ? { type: 'integer', value: String(value) }
    : { type: 'float', value };
};

const stmtOf = ({ sql, values = [] }: Statement) => ({ sql, args: values.map(argumentOf) });
const executeOf = (statement: Statement) => ({ type: 'execute', stmt: stmtOf(statement) });
const sequenceOf = (script: Script) => ({ type: 'sequence', sql: textOf(script) });
const close = { type: 'close' };

/** A step depends on the last one whose error is not caught. */
const batchOf = (script: Script) => ({
  type: 'batch',
  batch: {
    steps: script.map((statement, at) => {
      const step = script.slice(0, at).findLastIndex(({ isCaught }) => !isCaught);
      return { stmt: stmtOf(statement), condition: step < 0 ? null : { type: 'ok', step } };
    }),
  },
});

/** One stream. It ends with the call that has `close`. */
type Send = (...requests: readonly object[]) => Promise<Reply>;
type Transport = (entrance: Entrance) => Promise<Send>;

const withBatons = (post: (body: object) => Promise<Reply>): Send => {
  let baton: string | null = null;
  return async (...requests) => {
    const reply = await post({ baton, requests });
    baton = /"baton":"([^"]+)"/.exec(reply.text)?.[1] ?? null;
    return reply;
  };
};

const pipeline =
  (path: string): Transport =>
  async (entrance) =>
    withBatons((body) => entrance.send(path, body));

const postRepeatable = (entrance: Entrance, body: object, headers = {}) =>
  entrance.send('/v3/repeatable', body, 'POST', { 'idempotency-key': randomUUID(), ...headers });

const markOf = async (entrance: Entrance): Promise<unknown> =>
  (await postRepeatable(entrance, { requests: [] })).headers['stockade-mark'];

const repeatable: Transport = async (entrance) => {
  const mark = await markOf(entrance);
  const headers = mark === undefined ? {} : { 'stockade-mark': mark };
  return withBatons((body) => postRepeatable(entrance, body, headers));
};

const callSocket: Transport = async (entrance) => {
  const client = entrance.openCallSocket();
  const [mark, opened] = await Promise.all([markOf(entrance), client.opened]);
  if (opened !== 'open') return async () => ({ hasFailed: true, text: opened });
  const send = withBatons(async (body) =>
    replyFrom((await client.send({ key: randomUUID(), mark }, JSON.stringify(body))).text),
  );
  return (...requests) =>
    send(...requests).finally(() => requests.includes(close) && client.socket.close());
};

const socket: Transport = async (entrance) => {
  const client = entrance.openSocket();
  const hello = await client.hello(entrance.login.token);
  const opened = await client.send(1, openStream);
  return async (...requests) => {
    const sent = requests.map((request) => (request === close ? closeStream : request));
    const results = await client.send(1, ...sent);
    if (requests.includes(close)) client.socket.close();
    return replyFrom(JSON.stringify([hello, opened, results]));
  };
};

const inOneCall =
  (transport: Transport, requestsOf: (script: Script) => readonly object[]): Way['run'] =>
  async (entrance, script) =>
    (await transport(entrance))(...requestsOf(script), close);

/** The ways of a transport in which no stream outlives its call. */
const shortStreams = (name: string, transport: Transport, traits: readonly Trait[]): Way[] => [
  {
    name: `${name}, a stream for each statement`,
    traits: [...traits, 'alone'],
    run: (entrance, script) =>
      oneByOne(script, async (one) => (await transport(entrance))(executeOf(one), close)),
  },
  {
    name: `${name}, a sequence`,
    traits: [...traits, 'no rows'],
    run: inOneCall(transport, (script) => [sequenceOf(script)]),
  },
];

const streams = (name: string, transport: Transport, traits: readonly Trait[]): Way[] => [
  ...shortStreams(name, transport, traits),
  { name: `${name}, a batch`, traits, run: inOneCall(transport, (script) => [batchOf(script)]) },
  {
    name: `${name}, a call for each statement`,
    traits,
    run: async (entrance, script) => {
      const send = await transport(entrance);
      return oneByOne(script, (one) => send(executeOf(one))).finally(() => send(close));
    },
  },
];

/** As clients send it: the first statement comes with `begin`, and COMMIT with `close`. */
const transaction = (
  name: string,
  transport: Transport,
  begin: string,
  ...traits: readonly Trait[]
): Way =>
  inTransactions(`${name}, ${begin}`, [...libsql, ...traits], async (entrance, script) => {
    const send = await transport(entrance);
    const steps = await oneByOne(script, (one) =>
      send(one === script[0] ? batchOf([{ sql: begin }, one]) : executeOf(one)),
    );
    const ending = steps.hasStopped ? [] : [executeOf({ sql: 'COMMIT' })];
    return joinReplies([steps, await send(...ending, close)]);
  });

export const libsqlWays: readonly Way[] = [
  {
    name: '/v1/execute',
    traits: [...libsql, 'alone'],
    run: (entrance, script) =>
      oneByOne(script, (one) => entrance.send('/v1/execute', { stmt: stmtOf(one) })),
  },
  {
    name: '/v1/batch',
    traits: libsql,
    run: (entrance, script) => entrance.send('/v1/batch', { batch: batchOf(script).batch }),
  },
  {
    name: '/v3/cursor',
    traits: libsql,
    run: async (entrance, script) => {
      const reply = await entrance.send('/v3/cursor', { batch: batchOf(script).batch });
      const baton = /"baton":"([^"]+)"/.exec(reply.text)?.[1];
      await entrance.send('/v3/pipeline', { baton, requests: [close] });
      return reply;
    },
  },
  {
    name: "Hrana's WebSocket, a cursor",
    traits: libsql,
    run: inOneCall(socket, (script) => [
      { ...batchOf(script), type: 'open_cursor', cursor_id: 1 },
      { type: 'fetch_cursor', cursor_id: 1, max_count: 1000 },
    ]),
  },
  {
    name: '/v2/pipeline',
    traits: libsql,
    run: inOneCall(pipeline('/v2/pipeline'), (script) => [batchOf(script)]),
  },
  ...streams('/v3/pipeline', pipeline('/v3/pipeline'), libsql),
  ...streams('/db/pipeline', pipeline('/db/pipeline'), []),
  ...streams("Hrana's WebSocket", socket, libsql),
  ...shortStreams('/v3/repeatable', repeatable, libsql),
  ...shortStreams('/v3/socket', callSocket, libsql),
  transaction('/v3/pipeline', pipeline('/v3/pipeline'), 'BEGIN IMMEDIATE'),
  transaction('/v3/pipeline', pipeline('/v3/pipeline'), 'BEGIN TRANSACTION READONLY', 'only reads'),
  transaction('/v3/pipeline', pipeline('/v3/pipeline'), 'BEGIN CONCURRENT', 'concurrent'),
  transaction('/v3/repeatable', repeatable, 'BEGIN IMMEDIATE'),
  transaction('/v3/socket', callSocket, 'BEGIN IMMEDIATE'),
];
