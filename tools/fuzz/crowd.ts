// Attacks that repeat one input on hundreds of connections at the same moment.
import { once } from 'node:events';
import { connect as connectTcp, type Socket } from 'node:net';
import { connect } from 'node:tls';
import { withTimeout } from '#base/io/timers.ts';
import type { Address, Attacker } from './attacker.ts';
import { requestHead } from './framing.ts';

const crowdAddress = '127.0.0.2';
const newClientAddress = '127.0.0.3';
const openedAtOnce = 50;
/** For how long the server can work on the input, unless it closes all connections first. */
const floodMs = 3000;

/** Resolves with the start of the response, which is empty if the connection was closed. */
const exchange = (socket: Socket, request: string): Promise<string> =>
  new Promise((resolve) => {
    if (socket.destroyed) return resolve('');
    socket.once('data', (bytes) => resolve(String(bytes))).once('close', () => resolve(''));
    socket.write(request);
  });

const dial = ({ port, ca }: Address, localAddress: string): Socket => {
  const host = '127.0.0.1';
  const socket = connect({ host, ca, socket: connectTcp({ host, port, localAddress }) });
  return socket.on('error', () => socket.destroy());
};

/** Each connection has had one response, which also logs it in if there is a token. */
const openCrowd = async (attacker: Attacker, token: string, count: number): Promise<Socket[]> => {
  const sockets: Socket[] = [];
  while (sockets.length < count) {
    const length = Math.min(openedAtOnce, count - sockets.length);
    const batch = Array.from({ length }, () => dial(attacker.address, crowdAddress));
    attacker.held.push(...batch);
    sockets.push(...batch);
    await Promise.all(batch.map((socket) => exchange(socket, requestHead('GET /v2', token))));
  }
  return sockets;
};

type Manner = (socket: Socket, input: Buffer) => unknown;

/** How a connection sends its input, and what it does then. */
export const manners = {
  reading: (socket, input) => socket.write(input),
  'never reading': (socket, input) => socket.pause().write(input),
  closing: (socket, input) => socket.write(input, () => socket.destroy()),
} satisfies Record<string, Manner>;

export interface Flood {
  readonly token: string;
  readonly input: string;
  readonly count: number;
  readonly manner: Manner;
}

/** Meanwhile a health check and a login from another address must succeed. */
export const flood = async (attacker: Attacker, { token, input, count, manner }: Flood) => {
  const sockets = (await openCrowd(attacker, token, count)).filter(({ closed }) => !closed);
  const bytes = Buffer.from(input, 'latin1');
  const closed = Promise.allSettled(sockets.map((socket) => once(socket, 'close')));
  for (const socket of sockets) manner(socket, bytes);
  const newClient = dial(attacker.address, newClientAddress);
  attacker.held.push(newClient);
  for (const request of [
    requestHead('GET /readyz', ''),
    requestHead('GET /v2', attacker.address.token),
  ]) {
    const response = await exchange(newClient, request);
    if (!response.startsWith('HTTP/1.1 200 '))
      attacker.faults.push(`a new client got "${response.slice(0, 12)}"`);
  }
  await withTimeout(closed, floodMs, undefined);
  for (const socket of sockets) socket.destroy();
};

/** What a transaction runs first. The node keeps a pragma and a savepoint for later steps. */
export const firstSteps = {
  'a pragma': (bytes) => `PRAGMA /*${' '.repeat(bytes)}*/ defer_foreign_keys = ON`,
  'a savepoint': (bytes) => `SAVEPOINT ${'s'.repeat(bytes)}`,
} satisfies Record<string, (bytes: number) => string>;

/** The end of the path, and the body. */
export const parallelSteps = {
  reads: ['', '["SELECT 1"]'],
  'refused reads': ['', '["SELECT * FROM visit"]'],
  commits: ['/commit', ''],
} as const;

/** As the restricted user, runs `first` in a transaction, then one step `count` times at once. */
export const stepInParallel = async (
  attacker: Attacker,
  first: string,
  [suffix, body]: readonly [string, string],
  count: number,
): Promise<void> => {
  const token = attacker.restrictedToken;
  const sockets = await openCrowd(attacker, token, count);
  const id = /"id":"([^"]+)"/.exec(await attacker.post('/db/transaction', '', { token }))?.[1];
  const path = `/db/transaction/${id}`;
  await attacker.post(path, JSON.stringify([first]), { token });
  const head = requestHead(`POST ${path}${suffix}`, token, `Content-Length: ${body.length}\r\n`);
  const responses = await Promise.all(sockets.map((socket) => exchange(socket, head + body)));
  if (responses.some((text) => text.startsWith('HTTP/1.1 500 ')))
    attacker.faults.push('a parallel step got 500');
  await attacker.post(`${path}/rollback`, '', { token });
  for (const socket of sockets) socket.destroy();
};
