// A minimal server for rqlite's API on real SQLite, used to test the tools.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type Database from 'better-sqlite3';

type Statement = string | readonly [string, ...unknown[]];

const run = (database: Database.Database, statement: Statement, refused: RegExp): unknown => {
  const [text, ...parameters] = typeof statement === 'string' ? [statement] : statement;
  if (refused.test(text)) return { error: 'refused' };
  try {
    const prepared = database.prepare(text);
    if (prepared.reader) return { values: prepared.raw().all(...parameters) };
    return { rows_affected: prepared.run(...parameters).changes };
  } catch (error) {
    return { error: String(error) };
  }
};

/** A running server. */
export interface SqliteServer extends AsyncDisposable {
  readonly url: string;
  /** The requested URLs, in order. */
  readonly asked: readonly string[];
}

/** Serves a database over plain HTTP. Statements that match `refused` fail. */
export const serveSqlite = async (
  database: Database.Database,
  refused = /^$/,
): Promise<SqliteServer> => {
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(request.url ?? '');
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      const statements = JSON.parse(Buffer.concat(chunks).toString('utf8')) as Statement[];
      const results = statements.map((statement) => run(database, statement, refused));
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify({ results }));
    });
  });
  // Keep the connection of a stalled tool open.
  server.keepAliveTimeout = 0;
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  return {
    url: `http://127.0.0.1:${port}`,
    asked,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      server.close();
      await once(server, 'close');
    },
  };
};
