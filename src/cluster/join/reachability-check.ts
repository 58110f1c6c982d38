// Checks that a joining node is reachable at its advertised address before it becomes a member. The
// joining node serves a value derived from its request, and the admitting node connects and
// compares.

import { hash } from 'node:crypto';
import { createServer, connect as dial, type Socket } from 'node:net';
import { probeBytes, reachabilityTimeoutMs } from '#cluster/limits.ts';
import { CodedError } from '#errors.ts';
import { awakeTimeout } from '#io/timers.ts';
import { addressesOf, hostPortFrom } from '#transport/peer-address.ts';

/** When a join is repeated, every member may already be dialing with two connections. */
const connectionsMax = 128;

/**
 * What a joining node serves for its probe. It is a hash because the node chooses the probe, and
 * could otherwise choose the greeting of some service on a host that it does not control.
 */
export const probeResponse = (probe: Uint8Array): Buffer =>
  hash('sha256', probe, 'buffer').subarray(0, probeBytes);

export interface Probe {
  close(): Promise<void>;
}

/** The address to listen on, with labels for error messages. */
export interface ProbeAddress {
  readonly host: string;
  readonly port: number;
  /** For example "peer port". */
  readonly what: string;
  /** The command-line option that sets the address. */
  readonly option: string;
}

/** Serves the response to a probe. @throws CodedError `address_in_use`, `config_invalid` */
export const serveProbe = (
  { host, port, what, option }: ProbeAddress,
  bytes: Uint8Array,
): Promise<Probe> =>
  new Promise((resolve, reject) => {
    const open = new Set<Socket>();
    const server = createServer((socket) => {
      open.add(socket);
      socket.once('close', () => open.delete(socket));
      socket.on('error', () => undefined);
      socket.setTimeout(reachabilityTimeoutMs, () => socket.destroy());
      socket.end(probeResponse(bytes));
      // Discard TLS handshakes from members that are already dialing, so that their close is seen.
      socket.resume();
    });
    server.maxConnections = connectionsMax;
    server.once('error', (cause: NodeJS.ErrnoException) => {
      const isInUse = cause.code === 'EADDRINUSE';
      reject(
        new CodedError(
          isInUse ? 'address_in_use' : 'config_invalid',
          `the ${what} ${host}:${port} cannot be opened: ${isInUse ? 'another program has it' : cause.message}`,
          { hint: `Choose another one with ${option}.`, cause },
        ),
      );
    });
    server.listen({ host, port }, () => {
      resolve({
        close: () =>
          new Promise((done) => {
            server.close(() => done());
            for (const socket of open) socket.destroy();
          }),
      });
    });
  });

/** Returns the bytes served at an address, or the reason for failure. */
const shownAt = (host: string, port: number): Promise<Buffer | string> =>
  new Promise((resolve) => {
    const socket = dial({ host, port });
    let shown = Buffer.alloc(0);
    const inTime = awakeTimeout(reachabilityTimeoutMs, () => {
      resolve(`no response within ${reachabilityTimeoutMs / 1000} seconds`);
      socket.destroy();
    });
    socket.on('data', (chunk) => {
      shown = Buffer.concat([shown, chunk]);
      if (shown.length >= probeBytes) socket.destroy();
    });
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    socket.once('close', () => {
      inTime();
      resolve(shown);
    });
  });

/**
 * Connects to a joining node and verifies its probe response.
 * @throws CodedError `unreachable`
 */
export const requireReachable = async (
  name: string,
  address: string,
  probe: Uint8Array,
): Promise<void> => {
  const place = hostPortFrom(address);
  const hosts = place === undefined ? [] : await addressesOf(place.host);
  const [host] = hosts;
  const shown =
    place === undefined || host === undefined ? 'host not found' : await shownAt(host, place.port);
  if (typeof shown !== 'string' && shown.equals(probeResponse(probe))) return;
  const reason = typeof shown === 'string' ? shown : 'another service is listening there';
  throw new CodedError('unreachable', `${name} is not reachable at ${address}: ${reason}`, {
    hint: 'Set --advertise to a host that other nodes can reach, and open the peer port in the firewall.',
  });
};
