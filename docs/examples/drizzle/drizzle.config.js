import { connection } from 'stockadedb-client';
import { options } from './database.js';

// drizzle-kit takes neither a client nor a CA, but sends its requests with the global `fetch`.
const config = connection(options);
globalThis.fetch = config.fetch;

export default {
  dialect: 'turso',
  schema: './schema.js',
  out: './migrations',
  dbCredentials: { url: config.url },
};
