// The options of stockadedb-client for each transport. At the name `localhost`, a handshake gets
// the 404 of a node without sockets, so those calls go over HTTPS.
import https from 'node:https';
import { setTimeout } from 'node:timers/promises';

const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;

export const transports = [
  { hasSocket: true, options: { urls, token, ca } },
  { hasSocket: false, options: { urls: urls.replaceAll('127.0.0.1', 'localhost'), token, ca } },
];

let socketCount = 0;

// Only ws takes the function from the module's object.
const { request } = https;
https.request = (options) =>
  request(options.host === 'localhost' ? { ...options, path: '/v3/missing' } : options).once(
    'upgrade',
    () => {
      socketCount += 1;
    },
  );

/** Makes calls until a new client has a socket for statements, and one for a transaction. */
export const openSockets = async (client) => {
  for (const goal = socketCount + 2; socketCount < goal; await setTimeout(10)) {
    await client.execute('SELECT 1');
    const tx = await client.transaction('read');
    await tx.execute('SELECT 1');
    await tx.rollback();
  }
};
