// Checks that a joining node is reachable at its advertised address before it becomes a member. The
// joining node serves a value derived from its request, and the admitting node connects and
// compares.

import { hash } from 'node:crypto';
import { createServer, connect as dial, type Socket } from 'node:net';
import { CodedError } from '#base/errors.ts';
import { bindHostOf } from '#base/io/addresses.ts';
import type { HostPort } from '#base/io/host-port.ts';
import { pauseTolerantTimeout } from '#base/io/timers.ts';
import { probeBytes, reachabilityTimeoutMs } from '#cluster/limits.ts';
import { resolveEachFamily } from '#replication/transport/peer-address.ts';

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
    const sockets = new Set<Socket>();
    const server = createServer((socket) => {
      sockets.add(socket);
      socket.once('close', () => sockets.delete(socket));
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
          `the ${what} ${host}:${port} cannot be opened: ${isInUse ? 'the address is in use' : cause.message}`,
          { hint: `Choose another one with ${option}.`, cause },
        ),
      );
    });
    server.listen({ host: bindHostOf(host), port }, () => {
      resolve({
        close: () =>
          new Promise((done) => {
            server.close(() => done());
            for (const socket of sockets) socket.destroy();
          }),
      });
    });
  });

/** Returns the bytes served at an address, or the reason for failure. */
const fetchProbeResponse = ({ host, port }: HostPort): Promise<Buffer | string> =>
  new Promise((resolve) => {
    const socket = dial({ host, port });
    let response = Buffer.alloc(0);
    const cancelTimeout = pauseTolerantTimeout(reachabilityTimeoutMs, () => {
      resolve(`no response within ${reachabilityTimeoutMs / 1000} seconds`);
      socket.destroy();
    });
    socket.on('data', (chunk: Buffer) => {
      response = Buffer.concat([response, chunk]);
      if (response.length >= probeBytes) socket.destroy();
    });
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    socket.once('close', () => {
      cancelTimeout();
      resolve(response);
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
  const responses = await Promise.all((await resolveEachFamily(address)).map(fetchProbeResponse));
  if (responses.some((one) => typeof one !== 'string' && one.equals(probeResponse(probe)))) return;
  const [response = 'host not found'] = responses;
  const reason = typeof response === 'string' ? response : 'another service is listening there';
  throw new CodedError('unreachable', `${name} is not reachable at ${address}: ${reason}`, {
    hint: 'Set --advertise to a host that other nodes can reach, and open the peer port in the firewall.',
  });
};
