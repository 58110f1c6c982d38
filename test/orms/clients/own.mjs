// Runs the checks of the three ORMs with each function and transport of stockadedb-client.
import assert from 'node:assert/strict';
import * as libsql from '@libsql/client';
import * as stock from '@libsql/client/web';
import { connection, createClient } from '../../../clients/javascript/src/index.ts';
import { source, connection as stockOptions } from './connection.mjs';
import { openSockets, transports } from './transports.mjs';

const tables = ['item', 'pet', 'Book', 'Author', 'kysely_migration', 'kysely_migration_lock'];
const owner = createClient(transports[0].options);

for (const { options, hasSocket } of transports) {
  for (const name of ['createClient', 'connection']) {
    await owner.batch(tables.map((table) => `DROP TABLE IF EXISTS ${table}`));
    source.of = async ({ intMode }) => {
      const given =
        name === 'createClient'
          ? { client: createClient({ ...options, intMode }) }
          : { ...connection(options), intMode };
      if (hasSocket) await openSockets(given.client ?? stock.createClient(given));
      return given;
    };
    // The query makes each import run the module again.
    for (const orm of ['drizzle', 'kysely', 'prisma'])
      await import(`./${orm}.mjs?${name}-${hasSocket}`);
  }
}

// Each call has a stream of its own, so this would begin nothing.
const overSocket = { ...stockOptions, url: stockOptions.url.replace('https', 'wss') };
for (const client of [
  ...transports.map(({ options }) => createClient(options)),
  ...[stockOptions, overSocket].map((options) => libsql.createClient(options)),
]) {
  await assert.rejects(client.execute('BEGIN'), /SQLITE_AUTH.*use transaction\(\)/);
  await assert.rejects(client.executeMultiple('BEGIN;'), /SQLITE_AUTH.*use transaction\(\)/);
  client.close();
}
