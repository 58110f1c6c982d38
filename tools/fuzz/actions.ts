// What the attacker does. An action is a small description that fast-check can shrink and
// print; its megabytes are built only when it is performed.
import { setTimeout as delay } from 'node:timers/promises';
import * as fc from 'fast-check';
import { unreachable } from '#base/invariant.ts';
import { bodyBytesMax } from '#base/limits.ts';
import { type ForwardKind, forwardKinds } from '#protocol/forward.ts';
import { outstandingCallsMax } from '#replication/transport/limits.ts';
import { chainShapes, handshakeWays, presenting } from '#test/security/tls/costly-handshakes.ts';
import { type Attacker, portNames, recipients } from './attacker.ts';
import { limboIdentities, Mutator } from './certificate-mutants.ts';
import { firstSteps, flood, manners, parallelSteps, stepInParallel } from './crowd.ts';
import { framings } from './framing.ts';
import { forwardedFields, forwardedMessage, otherMessages } from './peer-messages.ts';
import {
  bodyShapes,
  featureStatements,
  oddValues,
  requestShapes,
  sqlShapes,
  tokenShapes,
} from './shapes.ts';

type Way = (attacker: Attacker, text: string) => Promise<unknown>;

/** @param members those of a libSQL request, as JSON */
const socketMessage = (members: string, stream = 1): string =>
  `{"type":"request","request_id":1,"request":{"stream_id":${stream},${members}}}`;

const overSocket = async (attacker: Attacker, ...requests: readonly string[]): Promise<void> => {
  const send = await attacker.connect();
  for (const members of ['"type":"open_stream"', ...requests]) await send(socketMessage(members));
};

const requestWays = {
  pipeline: (attacker, members) =>
    attacker.post('/v3/pipeline', `{"requests":[{${members}},{"type":"close"}]}`),
  socket: overSocket,
  call: async (attacker, members) =>
    (await attacker.connectForCalls()).call(`{"requests":[{${members}},{"type":"close"}]}`),
} satisfies Record<string, Way>;

const stepOf =
  (query: string): Way =>
  async (attacker, body) => {
    const id = /"id":"([^"]+)"/.exec(await attacker.post(`/db/transaction${query}`, ''))?.[1];
    await attacker.post(`/db/transaction/${id}`, body);
    const outcome = attacker.lastOutcome;
    // A concurrent transaction replays the body for this step.
    await attacker.post(`/db/transaction/${id}`, '["SELECT 1"]');
    await attacker.post(`/db/transaction/${id}/rollback`, '');
    attacker.lastOutcome = outcome;
  };

const bodyWays = {
  query: (attacker, body) => attacker.post('/db/query', body),
  execute: (attacker, body) => attacker.post('/db/execute', body),
  request: (attacker, body) => attacker.post('/db/request?transaction&pretty', body),
  queue: (attacker, body) => attacker.post('/db/execute?queue&wait', body),
  check: (attacker, body) => attacker.post('/db/sql', body),
  transaction: stepOf(''),
  'concurrent transaction': stepOf('?concurrent'),
} satisfies Record<string, Way>;

const quoted = (text: string): string => JSON.stringify(text);
const batchOf = (sql: string, wantsRows = true): string =>
  `"batch":{"steps":[{"stmt":{"sql":${quoted(sql)},"want_rows":${wantsRows}}}]}`;

const sqlWays = {
  query: (attacker, sql) => bodyWays.query(attacker, `[${quoted(sql)}]`),
  execute: (attacker, sql) => attacker.post('/db/execute', sql, { type: 'text/plain' }),
  queue: (attacker, sql) => bodyWays.queue(attacker, `[${quoted(sql)}]`),
  load: (attacker, sql) => attacker.post('/db/load', sql, { type: 'text/plain' }),
  // The missing table ends the sequence, which could otherwise run for minutes.
  sequence: (attacker, sql) =>
    requestWays.pipeline(attacker, `"type":"sequence","sql":${quoted(`SELECT missing;${sql}`)}`),
  describe: (attacker, sql) =>
    requestWays.pipeline(attacker, `"type":"describe","sql":${quoted(sql)}`),
  cursor: (attacker, sql) => attacker.post('/v3/cursor', `{${batchOf(sql)}}`),
  call: (attacker, sql) => requestWays.call(attacker, `"type":"batch",${batchOf(sql)}`),
  'stored text': (attacker, sql) =>
    overSocket(
      attacker,
      `"type":"store_sql","sql_id":1,"sql":${quoted(sql)}`,
      '"type":"execute","stmt":{"sql_id":1}',
      '"type":"execute","stmt":{"sql_id":1,"named_args":[{"name":"a","value":{"type":"null"}}]}',
    ),
} satisfies Record<string, Way>;

const tokenWays = {
  header: (attacker, token) => attacker.post('/db/query', '["SELECT 1"]', { token }),
  "a call's key": async (attacker, key) =>
    (await attacker.connectForCalls()).send(`${JSON.stringify({ id: 2, key })}\n{"requests":[]}`),
  hello: (attacker, token) => attacker.connect(token),
  'second hello': async (attacker, jwt) =>
    (await attacker.connect())(JSON.stringify({ type: 'hello', jwt })),
} satisfies Record<string, Way>;

/** Begins work of this size `count` times, and finishes none of it. */
type Hoard = (attacker: Attacker, count: number, bytes: number) => Promise<unknown>;

const largeRow = (bytes: number): string => `SELECT hex(zeroblob(${Math.ceil(bytes / 2)}))`;

const onEachStream =
  (requestsOf: (id: number, bytes: number) => readonly string[]): Hoard =>
  async (attacker, count, bytes) => {
    const send = await attacker.connect();
    for (let id = 0; id < count; id++) {
      for (const members of ['"type":"open_stream"', ...requestsOf(id, bytes)])
        await send(socketMessage(members, id));
    }
  };

const cursors = (wantsRows: boolean, fetched: number): Hoard =>
  onEachStream((id, bytes) => [
    `"type":"open_cursor","cursor_id":${id},${batchOf(largeRow(3 * bytes), wantsRows)}`,
    `"type":"fetch_cursor","cursor_id":${id},"max_count":${fetched}`,
  ]);

const posts =
  (path: string, bodyOf: (bytes: number) => string, abandons: 'response' | 'body'): Hoard =>
  async (attacker, count, bytes) => {
    const body = bodyOf(bytes);
    for (let sent = 0; sent < count; sent++) await attacker.post(path, body, { abandons });
  };

/** Sends the calls at once, and reads no reply. */
const unreadCalls =
  (sqlOf: (bytes: number) => string, factor = 1): Hoard =>
  async (attacker, count, bytes) => {
    const { socket, call } = await attacker.connectForCalls();
    socket.pause();
    const body = `{"requests":[{"type":"batch",${batchOf(sqlOf(bytes))}}]}`;
    for (let sent = 0; sent < count * factor; sent++) void call(body);
    // Nothing shows when the node has done what it can without a reader.
    await delay(unreadCallsMs);
  };

const unreadCallsMs = 3000;

/** Each stream is in a transaction, so that its socket keeps it. */
const heldStreams: Hoard = async (attacker, count, bytes) => {
  const { call } = await attacker.connectForCalls();
  const store = `{"type":"store_sql","sql_id":1,"sql":"€${' '.repeat(Math.min(bytes, 1e6))}"}`;
  const body = `{"requests":[${store},{"type":"batch",${batchOf('BEGIN READONLY')}}]}`;
  for (let sent = 0; sent < count; sent++) await call(body);
};

const hoards = {
  'unread replies of calls': unreadCalls((bytes) => largeRow(3 * bytes)),
  'thousands of unread calls': unreadCalls(() => largeRow(2000), 1000),
  'streams that a socket holds': heldStreams,
  'cursors without rows': cursors(false, 1),
  'cursors before their row': cursors(true, 1),
  'cursors after their row': cursors(true, 2),
  'stored texts': onEachStream((id, bytes) => [
    `"type":"store_sql","sql_id":${id},"sql":"€${' '.repeat(bytes)}"`,
  ]),
  'cursors of many steps': onEachStream((id, bytes) => [
    `${requestShapes['steps without SQL'](bytes).replace('"batch"', '"open_cursor"')},"cursor_id":${id}`,
    `"type":"fetch_cursor","cursor_id":${id},"max_count":1`,
  ]),
  'read transactions': onEachStream(() => ['"type":"execute","stmt":{"sql":"BEGIN READONLY"}']),
  'concurrent transactions': onEachStream((_id, bytes) => [
    '"type":"execute","stmt":{"sql":"BEGIN CONCURRENT"}',
    `"type":"execute","stmt":{"sql":"SELECT '' = '${' '.repeat(Math.min(bytes, 200_000))}'"}`,
  ]),
  'unread results': posts('/db/query', (bytes) => `["${largeRow(3 * bytes)}"]`, 'response'),
  'unread cursors': posts('/v3/cursor', (bytes) => `{${batchOf(largeRow(3 * bytes))}}`, 'response'),
  'unfinished bodies': posts('/db/execute', (bytes) => ' '.repeat(bytes), 'body'),
} satisfies Record<string, Hoard>;

/** Each kind of text, with its shapes and the ways in which it can be sent. */
const inputs = {
  sql: { shapes: sqlShapes, ways: sqlWays },
  body: { shapes: bodyShapes, ways: bodyWays },
  request: { shapes: requestShapes, ways: requestWays },
  token: { shapes: tokenShapes, ways: tokenWays },
};

export type Action =
  | {
      readonly kind: keyof typeof inputs;
      readonly shape: string;
      readonly way: string;
      readonly bytes: number;
    }
  | {
      readonly kind: 'hoard';
      readonly what: string;
      readonly count: number;
      readonly bytes: number;
    }
  | {
      readonly kind: 'handshake';
      readonly shape: string;
      readonly way: string;
      readonly port: string;
      readonly count: number;
      readonly bytes: number;
    }
  | { readonly kind: 'mutants'; readonly to: string; readonly seed: number; readonly count: number }
  | {
      readonly kind: 'flood';
      readonly shape: string;
      readonly edge: number;
      readonly by: 'anonymous' | 'restricted';
      readonly manner: string;
      readonly count: number;
    }
  | {
      readonly kind: 'steps';
      readonly first: string;
      readonly bytes: number;
      readonly step: string;
      readonly count: number;
    }
  | {
      readonly kind: 'forward';
      readonly shape: string;
      readonly edge: number;
      readonly requests: readonly ForwardKind[];
      readonly count: number;
    }
  | { readonly kind: 'call'; readonly name: string; readonly count: number }
  | { readonly kind: 'limbo'; readonly to: string }
  | { readonly kind: 'together'; readonly actions: readonly Action[] }
  | { readonly kind: 'feature'; readonly sql: string; readonly way: string };

const named = <Value>(table: Readonly<Record<string, Value>>, name: string): Value => {
  const value = table[name];
  if (value === undefined) throw new Error(`"${name}" is not one of ${Object.keys(table).join()}`);
  return value;
};

const forwardedBytesMax = 512 * 2 ** 20;

const forwardAll = async (
  { replica }: Attacker,
  { requests, shape, edge, count }: Extract<Action, { kind: 'forward' }>,
): Promise<void> => {
  const fields = named(forwardedFields, shape)(edge);
  for (const kind of requests) {
    const message = forwardedMessage(kind, fields);
    // Each transaction may block the writer for seconds, as its user's permission allows.
    const countMax = kind === 'transaction-open' ? 1 : forwardedBytesMax / message.payload.length;
    await replica.call(message, Math.min(count, Math.floor(countMax)));
  }
};

export const perform = (attacker: Attacker, action: Action): Promise<unknown> => {
  switch (action.kind) {
    case 'hoard':
      return named(hoards, action.what)(attacker, action.count, action.bytes);
    case 'handshake': {
      const { shape, way, count, bytes } = action;
      const client = presenting(named(chainShapes, shape)(bytes));
      return attacker.hold(action.port, (port) =>
        named(handshakeWays, way)({ ...client, port }, count, bytes),
      );
    }
    case 'mutants': {
      const mutator = new Mutator(action.seed, attacker.trusted);
      return attacker.present(action.to, mutator.take(action.count));
    }
    case 'flood': {
      const token = action.by === 'anonymous' ? '' : attacker.restrictedToken;
      const input = named(framings, action.shape)(token, action.edge);
      return flood(attacker, {
        token,
        input,
        count: action.count,
        manner: named(manners, action.manner),
      });
    }
    case 'steps': {
      const first = named(firstSteps, action.first)(action.bytes);
      return stepInParallel(attacker, first, named(parallelSteps, action.step), action.count);
    }
    case 'forward':
      return forwardAll(attacker, action);
    case 'call': {
      const message = named(otherMessages, action.name);
      const countMax = Math.floor(forwardedBytesMax / message.payload.length);
      return attacker.replica.call(message, Math.min(action.count, countMax));
    }
    case 'limbo':
      return attacker.present(action.to, limboIdentities.values());
    case 'together':
      return Promise.all(action.actions.map((one) => perform(attacker, one)));
    case 'feature':
      return named<Way>(sqlWays, action.way)(attacker, action.sql);
    case 'sql':
    case 'body':
    case 'request':
    case 'token': {
      const { shapes, ways } = inputs[action.kind];
      const text = named(shapes, action.shape)(action.bytes);
      return named<Way>(ways, action.way)(attacker, text);
    }
    default:
      return unreachable(action);
  }
};

/** Leaves room for what surrounds a shape. */
const fullBytes = bodyBytesMax - 100_000;
/** Some lie just below a limit, or below a size at which the server changes its method. */
const sizes = fc.constantFrom(100, 15_000, 60_000, 250_000, 1e6, 4e6, fullBytes, fullBytes);
const hoardedMax = 40;
const kinds = ['sql', 'body', 'request', 'token'] as const;

const keyOf = (table: object): fc.Arbitrary<string> => fc.constantFrom(...Object.keys(table));

const features = fc
  .tuple(
    fc.constantFrom(...featureStatements),
    fc.array(fc.constantFrom(...oddValues), { minLength: 4, maxLength: 4 }),
    fc.constantFrom('execute', 'cursor', 'queue', 'call'),
  )
  .map(([statement, values, way]): Action => {
    const unused = [...values];
    return { kind: 'feature', sql: statement.replaceAll('?', () => unused.shift() ?? ''), way };
  });

const edges = fc.constantFrom(0, 1, -1);
const callCounts = fc.constantFrom(60, 400, outstandingCallsMax + 1);
const forwarded = {
  kind: fc.constant('forward' as const),
  shape: keyOf(forwardedFields),
  edge: edges,
};

const singleActions: fc.Arbitrary<Action> = fc.oneof(
  ...kinds.map((kind) => {
    const { shapes, ways } = inputs[kind];
    const fields = { kind: fc.constant(kind), shape: keyOf(shapes), way: keyOf(ways) };
    return fc.record({ ...fields, bytes: sizes });
  }),
  fc.record({
    kind: fc.constant('hoard' as const),
    what: keyOf(hoards),
    count: fc.constantFrom(1, 8, hoardedMax),
    bytes: sizes,
  }),
  fc.record({
    kind: fc.constant('handshake' as const),
    shape: keyOf(chainShapes),
    way: keyOf(handshakeWays),
    port: fc.constantFrom(...portNames),
    count: fc.constantFrom(1, 16, 100),
    bytes: fc.constantFrom(2500, 16_000, 16_000, 95_000),
  }),
  fc.record({
    kind: fc.constant('mutants' as const),
    to: fc.constantFrom(...recipients),
    seed: fc.noShrink(fc.nat()),
    count: fc.integer({ min: 1, max: 400 }),
  }),
  features,
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constant('flood' as const),
      shape: keyOf(framings),
      edge: edges,
      by: fc.constantFrom('anonymous', 'restricted'),
      manner: keyOf(manners),
      count: fc.constantFrom(200, 500),
    }),
  },
  fc.record({
    kind: fc.constant('steps' as const),
    first: keyOf(firstSteps),
    bytes: sizes,
    step: keyOf(parallelSteps),
    count: fc.constantFrom(150, 300),
  }),
  fc.record({ ...forwarded, requests: fc.constant(forwardKinds), count: fc.constant(1) }),
  fc.record({
    ...forwarded,
    requests: fc.tuple(fc.constantFrom(...forwardKinds)),
    count: callCounts,
  }),
  fc.record({ kind: fc.constant('call' as const), name: keyOf(otherMessages), count: callCounts }),
);

/** A third are two attacks at once, since limits that each hold alone can multiply. */
export const actions: fc.Arbitrary<Action> = fc.oneof(
  { arbitrary: singleActions, weight: 2 },
  fc.record({
    kind: fc.constant('together' as const),
    actions: fc.tuple(singleActions, singleActions),
  }),
);

/** The actions that an action consists of. */
export const partsOf = (action: Action): readonly Action[] =>
  action.kind === 'together' ? action.actions : [action];

const mutantsPerRoundMax = 500;

/** Rounds that present x509-limbo, and then at least `count` mutants, to all recipients at once. */
export const certificateRounds = (seed: number, count: number): readonly Action[] => {
  const share = Math.ceil(count / recipients.length);
  const rounds = Array.from({ length: Math.ceil(share / mutantsPerRoundMax) }, (_, round) =>
    recipients.map(
      (to, index): Action => ({
        kind: 'mutants',
        to,
        seed: seed + round * recipients.length + index,
        count: Math.min(share, mutantsPerRoundMax),
      }),
    ),
  );
  const limbo = recipients.map((to): Action => ({ kind: 'limbo', to }));
  return [limbo, ...rounds].map((parts) => ({ kind: 'together', actions: parts }));
};

/** Every shape through every way, at the largest size. */
export const extremeActions: readonly Action[] = [
  ...kinds.flatMap((kind) =>
    Object.keys(inputs[kind].shapes).flatMap((shape) =>
      Object.keys(inputs[kind].ways).map((way) => ({ kind, shape, way, bytes: fullBytes })),
    ),
  ),
  ...Object.keys(hoards).map(
    (what): Action => ({ kind: 'hoard', what, count: hoardedMax, bytes: fullBytes }),
  ),
];

/** Each shape of framing, first step and forwarded call once. A short search would miss most. */
export const openingActions: readonly Action[] = [
  ...Object.keys(framings).map(
    (shape): Action => ({
      kind: 'flood',
      shape,
      edge: 0,
      by: 'anonymous',
      manner: 'reading',
      count: 500,
    }),
  ),
  ...Object.keys(firstSteps).map(
    (first): Action => ({ kind: 'steps', first, bytes: 4e6, step: 'reads', count: 150 }),
  ),
  ...Object.keys(forwardedFields).flatMap((shape): Action[] => [
    { kind: 'forward', shape, edge: 1, requests: forwardKinds, count: 1 },
    { kind: 'forward', shape, edge: 0, requests: ['query'], count: 60 },
  ]),
];

export const describeAction = (action: Action): string => {
  if (action.kind === 'together') return action.actions.map(describeAction).join(' + ');
  if (action.kind === 'limbo') return `x509-limbo to ${action.to}`;
  if (action.kind === 'mutants') return `${action.count} mutated chains to ${action.to}`;
  if (action.kind === 'flood')
    return `${action.shape} (${action.edge}) on ${action.count} ${action.by} connections, ${action.manner}`;
  if (action.kind === 'steps')
    return `${action.count} ${action.step} at once, after ${action.first} of ${action.bytes} bytes`;
  if (action.kind === 'forward')
    return `${action.count} forwarded ${action.requests.length > 1 ? 'of each kind' : action.requests.join()} with ${action.shape} (${action.edge})`;
  if (action.kind === 'call') return `${action.count} calls of ${action.name}`;
  if (action.kind === 'hoard') return `${action.count} ${action.what}`;
  if (action.kind === 'handshake')
    return `${action.count} handshakes at the ${action.port} port: ${action.shape}, ${action.way}`;
  return `${action.kind}: ${action.kind === 'feature' ? action.sql : action.shape}, by ${action.way}`;
};
