// The ORM traffic of the soak test: bank transfers through Drizzle, in another process. They run
// in ordinary and in concurrent transactions.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Cluster } from '#test/harness/cluster.ts';
import { runCommand, waitUntil } from './nodes.ts';

const clients = join(import.meta.dirname, '../../test/orms/clients');

/** The total, and the number of wallets that disagree with the payments. */
const auditSql = `SELECT sum(balance), sum(balance != 1000
  + (SELECT total(amount) FROM payment WHERE receiver = wallet.id)
  - (SELECT total(amount) FROM payment WHERE sender = wallet.id)) FROM wallet`;

interface Transfer {
  readonly id: number;
  readonly outcome: string;
  readonly kind: string;
}

/** What an application needs to connect as the administrator. `ca` is a path. */
export const newLogin = async (cluster: Cluster) => {
  const first = cluster.node(0).directory;
  const { stdout } = await runCommand(cluster, 'user', 'token', 'add', 'admin', '--data', first);
  return {
    urls: cluster.indexes.map((index) => cluster.node(index).url),
    token: /^stk_\S+/m.exec(stdout)?.[0] ?? '',
    ca: join(first, 'certs', 'client-ca.crt'),
  };
};

export const startTransfers = async (cluster: Cluster) => {
  const { urls, token, ca } = await newLogin(cluster);
  const child = spawn(process.execPath, [join(clients, 'bank.mjs')], {
    stdio: ['pipe', 'pipe', 'inherit'],
    env: {
      NODE_EXTRA_CA_CERTS: ca,
      DATABASE_URL: urls[0],
      DATABASE_URLS: urls.join(),
      DATABASE_TOKEN: token,
      DATABASE_CA: ca,
      PAUSE_MS: '1000',
    },
  });
  const closed = once(child, 'close');
  const ended: Transfer[] = [];
  createInterface(child.stdout).on('line', (line) => {
    const [id, outcome = '', kind = ''] = line.split(' ');
    ended.push({ id: Number(id), outcome, kind });
  });
  const idsOf = (wanted: string): readonly number[] =>
    ended.filter(({ outcome }) => outcome === wanted).map(({ id }) => id);
  return {
    describe: (): string =>
      [...Map.groupBy(ended, ({ kind, outcome }) => `${kind} ${outcome}`)]
        .map(([name, { length }]) => `${name}: ${length}`)
        .sort()
        .join(', '),
    waitForCommits: (): Promise<void> => {
      const { length } = ended;
      return waitUntil('a transfer of each kind commits', () => {
        const committed = ended.slice(length).filter(({ outcome }) => outcome === 'committed');
        return Promise.resolve(new Set(committed.map(({ kind }) => kind)).size === 2);
      });
    },
    stop: async (): Promise<void> => {
      child.stdin.end();
      await closed;
    },
    /** What is wrong with the database of node `index`. */
    verify: async (index: number): Promise<readonly string[]> => {
      const rows = await cluster.query(index, 'SELECT id FROM payment', 'none');
      const stored = new Set(rows.flat());
      const audit = String(await cluster.query(index, auditSql, 'none'));
      return [
        ...idsOf('committed')
          .filter((id) => !stored.has(id))
          .map((id) => `transfer ${id} is lost`),
        ...idsOf('failed')
          .filter((id) => stored.has(id))
          .map((id) => `failed transfer ${id} is stored`),
        ...(stored.size === rows.length ? [] : ['a transfer is stored twice']),
        ...(audit === '5000,0' ? [] : [`the total and the wrong wallets are ${audit}`]),
      ];
    },
  };
};

export type Transfers = Awaited<ReturnType<typeof startTransfers>>;
