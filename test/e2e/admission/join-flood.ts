// Floods an open join listener from many addresses with idle connections, non-TLS bytes and
// malformed requests.
import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';

const connections = 1200;
const concurrency = 90;

/** Resolves when the last connection of the flood has closed. */
export const floodJoinListener = async (port: number): Promise<void> => {
  let next = 0;
  const attackers = Array.from({ length: concurrency }, async () => {
    while (next < connections) {
      next += 1;
      await attack(port, next);
    }
  });
  await Promise.all(attackers);
};

/** Opens one hostile connection from a unique address, and resolves when it closes. */
const attack = (port: number, number: number): Promise<void> =>
  new Promise((resolve) => {
    const to = {
      host: '127.0.0.1',
      port,
      localAddress: `127.0.${1 + (number % 60)}.1`,
    };
    let socket: Socket;
    if (number % 3 === 2) {
      const secure = connectTls({
        ...to,
        ALPNProtocols: ['stockade-join/1'],
        // An attacker does not verify the server.
        rejectUnauthorized: false,
      });
      secure.on('secureConnect', () => secure.write(randomBytes(20_000)));
      socket = secure;
    } else {
      socket = connect(to);
      if (number % 3 === 1) socket.on('connect', () => socket.write(randomBytes(2000)));
    }
    // Idle connections close shortly before the node would time them out.
    const idleTimer = setTimeout(() => socket.destroy(), 1000);
    socket.on('error', () => undefined);
    socket.on('data', () => undefined);
    socket.on('close', () => {
      clearTimeout(idleTimer);
      resolve();
    });
  });
