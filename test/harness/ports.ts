// The ports of a cluster. Node i (from 0) has three from base + 10 i: HTTPS, peer and join.
import { createServer, type Server } from 'node:net';

/** Listens on a port. Resolves to undefined if it is in use. */
const listen = (port: number): Promise<Server | undefined> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });

const isFree = async (port: number): Promise<boolean> => {
  const server = await listen(port);
  await new Promise((resolve) => {
    if (server === undefined) resolve(undefined);
    else server.close(resolve);
  });
  return server !== undefined;
};

/**
 * Finds free ports for `nodes` nodes. Reserves a block of 100 ports against other tests by
 * listening on the last one until this process exits.
 */
export const freePortBase = async (nodes: number): Promise<number> => {
  for (let attempt = 0; attempt < 1000; attempt++) {
    const base = 10_000 + 100 * Math.floor(Math.random() * 200);
    const reservation = await listen(base + 99);
    if (reservation === undefined) continue;
    reservation.unref();
    const ports = Array.from({ length: nodes }, (_, nodeIndex) =>
      [0, 1, 2].map((offset) => base + 10 * nodeIndex + offset),
    );
    const free = await Promise.all(ports.flat().map(isFree));
    if (free.every(Boolean)) return base;
    reservation.close();
  }
  throw new Error('no free ports on this machine');
};
