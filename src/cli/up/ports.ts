// Finds and checks the ports of a `stockade up` cluster.

import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { CodedError } from '#base/errors.ts';
import { tryListen, type UpLayout, upLayout } from './layout.ts';

/** Below the ports that the system gives to outgoing connections, which could take one of ours. */
const blocks = { firstPort: 10_000, ports: 100, count: 200 };
const attemptsMax = 1000;

/**
 * Returns a port base for `count` nodes. The nodes bind their ports only later, so this process
 * keeps other runs out of the block by listening on its last port until it exits.
 *
 * @throws CodedError `address_in_use`
 */
export const reservePorts = async (count: number): Promise<number> => {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const base = blocks.firstPort + blocks.ports * randomInt(blocks.count);
    const reservation = createServer((socket) => socket.destroy()).unref();
    try {
      await once(reservation.listen(base + blocks.ports - 1, '127.0.0.1'), 'listening');
      await requireFreePorts(upLayout('', count, base));
      return base;
    } catch {
      reservation.close();
    }
  }
  throw new CodedError('address_in_use', 'no free ports were found on 127.0.0.1', {
    hint: 'Choose them with --port-base PORT.',
  });
};

/** @throws CodedError `address_in_use` for the first port that is in use */
export const requireFreePorts = async (layout: UpLayout): Promise<void> => {
  for (const { name, httpPort, peerPort } of layout.nodes) {
    for (const [host, port] of [
      [layout.listen, httpPort],
      ['127.0.0.1', peerPort],
    ] as const) {
      const errorCode = await tryListen({ host, port });
      if (errorCode === undefined) continue;
      if (errorCode === 'EADDRNOTAVAIL') {
        throw new CodedError('config_invalid', `${host} is not an address of this machine`, {
          hint: 'Bring up its interface, or create a cluster with another --listen.',
        });
      }
      const reason =
        errorCode === 'EADDRINUSE'
          ? 'is in use by another program'
          : `cannot be used: ${errorCode}`;
      throw new CodedError('address_in_use', `port ${port} (node ${name}) ${reason}`, {
        hint:
          'If this cluster is already running, use it. Otherwise choose other ports and another directory: ' +
          '--port-base 5001 --data DIR.',
      });
    }
  }
};
