// The published `@libsql/client` on top of `connection`, and a cluster's credentials for it.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Cluster } from '#test/harness/cluster.ts';
import { clients, install } from '#test/orms/install.ts';
import { type ConnectionOptions, connection } from '../../../clients/javascript/src/index.ts';

interface ResultSet {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
}

interface Statements {
  execute(statement: string | { sql: string; args: readonly unknown[] }): Promise<ResultSet>;
  executeMultiple(script: string): Promise<void>;
}

/** What the tests use of that package, which is not installed when types are checked. */
export interface Client extends Statements {
  batch(statements: readonly string[], mode?: 'read' | 'deferred'): Promise<readonly ResultSet[]>;
  migrate(statements: readonly string[]): Promise<readonly ResultSet[]>;
  transaction(mode?: 'read'): Promise<Transaction>;
}

interface Transaction extends Statements {
  commit(): Promise<void>;
  rollback(): Promise<void>;
}

await install(clients);
const { createClient } = createRequire(join(clients, 'package.json'))('@libsql/client/http');

export const connect = (options: ConnectionOptions): Client => createClient(connection(options));

/** Connects to every node, as the user `application`. */
export const optionsOf = ({ file, directory }: Cluster) => ({
  urls: file.nodes.map(({ url }) => url),
  token: readFileSync(join(directory, 'application.token'), 'utf8').trim(),
  ca: file.ca,
});
