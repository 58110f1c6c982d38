const { DATABASE_URL, DATABASE_TOKEN } = process.env;

export default {
  dialect: 'turso',
  schema: './schema.js',
  out: './migrations',
  dbCredentials: { url: DATABASE_URL, authToken: DATABASE_TOKEN },
};
