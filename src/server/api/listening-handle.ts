// The node binds the API port and passes the handle to its API servers, so the port stays open when
// one is replaced. If another program takes the port between bind and listen, startup fails.
import net from 'node:net';
import { getSystemErrorName } from 'node:util';
import { CodedError } from '#base/errors.ts';
import { bindHostOf } from '#base/io/addresses.ts';
import { formatAddress } from '#config/config.ts';
import type { Address } from '#config/own-addresses.ts';
import { listenError } from '#replication/transport/peer-address.ts';

interface BoundHandle {
  close(): void;
  /** Returns 0 or the bind error. libuv defers EADDRINUSE until this call. */
  getsockname(into: object): number;
}

/** The function with which Node's cluster module binds a socket without listening. */
type CreateHandle = (
  address: string | undefined,
  port: number,
  addressType: 4 | 6,
  descriptor: number,
  flags: number,
) => number | BoundHandle;

/** A bound port. */
export interface ListeningHandle {
  /** For `child.process.send` as the handle of a message. */
  forChild(): net.Server;
  close(): void;
}

const isCreateHandle = (value: unknown): value is CreateHandle => typeof value === 'function';

const bindError = (address: Address, error: number): CodedError =>
  listenError('http.listen', formatAddress(address), getSystemErrorName(error));

/**
 * @throws CodedError `address_in_use` when another program has the port, `config_invalid` when the
 *   address cannot be listened on for another reason
 */
export const bindAddress = (address: Address): ListeningHandle => {
  const create: unknown = Reflect.get(net, '_createServerHandle');
  if (!isCreateHandle(create)) {
    throw new CodedError('internal', 'this version of Node.js cannot hand over a listening port');
  }
  const host = address.host === 'localhost' ? '127.0.0.1' : address.host;
  const handle = create(bindHostOf(host), address.port, net.isIPv6(host) ? 6 : 4, -1, 0);
  if (typeof handle === 'number') throw bindError(address, handle);
  // With an unbound handle, a child would listen on a random port on all addresses.
  const deferredError = handle.getsockname({});
  if (deferredError !== 0) {
    handle.close();
    throw bindError(address, deferredError);
  }
  return {
    // `send` accepts a raw handle, although its type declares only servers and sockets.
    forChild: () => handle as unknown as net.Server,
    close: () => handle.close(),
  };
};
