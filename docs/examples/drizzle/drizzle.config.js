// The dialect is `sqlite`, because `turso` generates an ALTER COLUMN that SQLite does not have.
const { DATABASE_URL, DATABASE_TOKEN } = process.env;

export default {
  dialect: 'sqlite',
  schema: './schema.js',
  out: './migrations',
  dbCredentials: { url: `${DATABASE_URL}?authToken=${DATABASE_TOKEN}` },
};
