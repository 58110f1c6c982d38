import { config } from './database.js';

// drizzle-kit has no option for a CA, but sends its requests with the global `fetch`.
globalThis.fetch = config.fetch;

export default {
  dialect: 'turso',
  schema: './schema.js',
  out: './migrations',
  dbCredentials: { url: config.url },
};
