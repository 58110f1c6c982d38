// What `stockade up` prints once its cluster is ready.

import { resolve } from 'node:path';
import { quotePath } from '#cli/quote-path.ts';
import { defaultDirectories, namedTarget } from '#cli/target.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { nodeUrlsOf, type UpLayout } from './layout.ts';

export type ClusterKind = 'new' | 'resumed' | 'temporary';

/** The shell's command line, for another terminal in this directory. */
const shellCommandOf = ({ root }: UpLayout): string => {
  // After `npm start` or `npx`, that terminal has no `stockade` in its PATH.
  const { npm_package_name: project, npm_command: npmCommand } = processEnvironment();
  const installed = npmCommand === undefined ? 'stockade' : 'npx stockade';
  const program = project === 'stockadedb' ? 'npm run stockade --' : installed;
  const isDefault = root === resolve(defaultDirectories.up) && namedTarget({}) === undefined;
  return `${program} shell${isDefault ? '' : ` --data ${quotePath(root)}`}`;
};

/** The startup message, with example commands that can be pasted. */
export const welcomeText = (layout: UpLayout, kind: ClusterKind): string => {
  const [first, second = first] = layout.nodes;
  if (first === undefined || second === undefined) return '';
  const count = layout.nodes.length;
  const curl = (address: string, path: string, rest: string): string =>
    `  curl --cacert ${quotePath(layout.httpsCa)} -u "admin:$(cat ${quotePath(layout.adminPassword)})" \\\n` +
    `    https://${address}${path}${rest}\n`;
  const body = (json: string): string =>
    ` \\\n    -H 'Content-Type: application/json' -d '${json}'`;
  const nodes = layout.nodes
    .map(({ name, httpAddress }) => `  ${name}  https://${httpAddress}\n`)
    .join('');
  return (
    `\nStockade ${kind === 'resumed' ? 'is running again' : 'is running'}: ` +
    `${count} ${count === 1 ? 'node' : 'nodes'}, HTTPS, ` +
    `mutual TLS 1.3 between nodes, one administrator.\n\n${nodes}\n` +
    `Everything is in ${layout.root}\n\n` +
    `Console: ${layout.url}/ (user admin, password in ${layout.adminPassword})\n` +
    `Shell:   ${shellCommandOf(layout)}\n\n` +
    `Create a table:\n\n${curl(first.httpAddress, '/db/execute', body('["CREATE TABLE IF NOT EXISTS greeting (id INTEGER PRIMARY KEY, text TEXT)"]'))}\n` +
    `Insert a row:\n\n${curl(first.httpAddress, '/db/execute', body('[["INSERT INTO greeting (text) VALUES (?)", "hello"]]'))}\n` +
    `Read it ${count === 1 ? 'back' : 'from another node'}:\n\n${curl(second.httpAddress, "/db/query -G --data-urlencode 'q=SELECT * FROM greeting'", '')}\n` +
    'Connect with stockadedb-client, alone or under Drizzle, Kysely or Prisma. It carries an\n' +
    'application through the loss of a node. To install it, see docs/guides/javascript.md.\n\n' +
    `  export DATABASE_URLS=${quotePath(nodeUrlsOf(layout))}\n` +
    `  export DATABASE_TOKEN="$(cat ${quotePath(layout.applicationToken)})"\n` +
    `  export DATABASE_CA=${quotePath(layout.httpsCa)}\n\n` +
    "  import { createClient } from 'stockadedb-client';\n" +
    '  const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;\n' +
    '  const client = createClient({ urls, token, ca });\n\n' +
    'For @libsql/client alone, set these too. The second does not work from .env:\n\n' +
    `  export DATABASE_URL=${layout.url}\n` +
    '  export NODE_EXTRA_CA_CERTS="$DATABASE_CA"\n\n' +
    (kind === 'temporary'
      ? 'Ctrl-C stops everything, and deletes the data.\n'
      : 'Ctrl-C stops everything cleanly; the same command resumes it with its data.\n')
  );
};
