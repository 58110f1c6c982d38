// A cluster formed with `init --admit` and `join`, as in production. Node i (from 0) uses the
// directory `n<i+1>` and three consecutive ports from base + 10 i: HTTPS, peer and join.
import { mkdtempSync, readFileSync } from 'node:fs';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually, freePortBase, removeDirectory, whenReady } from './cluster.ts';
import { Running } from './running.ts';

interface FormedResponse {
  readonly status: number;
  readonly text: string;
}

/** The fields of `/status` that tests use. */
export interface FormedStatus {
  readonly store: {
    readonly leader: { readonly node_id: string };
    readonly nodes: readonly { readonly id: string; readonly suffrage: string }[];
    readonly raft: { readonly term: number; readonly commit_index: number };
  };
  readonly processes: { readonly node: number };
}

export class FormedCluster {
  readonly directory: string;
  readonly portBase: number;
  readonly #running: Running[] = [];

  private constructor(directory: string, portBase: number) {
    this.directory = directory;
    this.portBase = portBase;
  }

  /** Allocates a directory and ports without starting anything. */
  static async prepare(): Promise<FormedCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'stockade-join-'));
    return new FormedCluster(directory, await freePortBase(6));
  }

  /** Starts the first node and admits `names`. Returns their tokens in order. */
  async init(names: readonly string[], more: readonly string[] = []): Promise<readonly string[]> {
    const args = ['init', '--name', 'n1', '--advertise', '127.0.0.1'];
    const run = this.start([...args, '--admit', names.join(','), ...more, ...this.options(0)]);
    return tokensOf(run, names.length);
  }

  /** The options of node `at`: directory and ports. */
  options(at: number, data = this.data(at)): readonly string[] {
    const port = this.portBase + 10 * at;
    return ['--data', data, '--http-port', String(port), '--peer-port', String(port + 1)];
  }

  data(at: number): string {
    return join(this.directory, `n${at + 1}`);
  }

  /** Starts a long-running command that is stopped with the cluster. */
  start(args: readonly string[], input?: string): Running {
    const run = new Running(args, input === undefined ? {} : { input });
    this.#running.push(run);
    return run;
  }

  /** Joins as node `at` with a token on standard input. */
  join(at: number, token: string, more: readonly string[] = [], data?: string): Running {
    return this.start(['join', '-', ...more, ...this.options(at, data)], `${token}\n`);
  }

  /** Opens grants on node `from`. Returns the running command and its tokens. */
  async admit(
    from: number,
    names: readonly string[],
    more: readonly string[] = [],
    input?: string,
  ): Promise<{ readonly run: Running; readonly tokens: readonly string[] }> {
    const authority = join(this.data(0), 'authority');
    const where = ['--data', this.data(from), '--authority', authority];
    const run = this.start(['admit', ...names, ...where, ...more], input);
    return { run, tokens: await tokensOf(run, names.length) };
  }

  /** One request to node `at` as the administrator, unless `authorization` is given. */
  request(
    at: number,
    path: string,
    body?: string | Buffer,
    authorization?: string,
  ): Promise<FormedResponse> {
    const password = readFileSync(join(this.data(0), 'admin.password'), 'utf8').trim();
    return new Promise((resolve, reject) => {
      const outgoing = request(
        {
          host: '127.0.0.1',
          port: this.portBase + 10 * at,
          path,
          method: body === undefined ? 'GET' : 'POST',
          // All nodes have the same CA certificate.
          ca: readFileSync(join(this.data(0), 'certs', 'client-ca.crt')),
          auth: `admin:${password}`,
          headers:
            body === undefined
              ? {}
              : {
                  'content-type':
                    typeof body === 'string' ? 'application/json' : 'application/octet-stream',
                },
          agent: false,
          timeout: 90_000,
        },
        (response) => {
          let text = '';
          response.setEncoding('utf8');
          response.on('data', (chunk: string) => {
            text += chunk;
          });
          response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
          response.on('error', reject);
        },
      );
      if (authorization !== undefined) outgoing.setHeader('Authorization', authorization);
      outgoing.on('timeout', () => outgoing.destroy(new Error('no response in time')));
      outgoing.on('error', reject);
      outgoing.end(body);
    });
  }

  /** Executes statements, waiting for a leader, and returns the response body. */
  async execute(at: number, ...statements: readonly string[]): Promise<string> {
    const body = JSON.stringify(statements);
    return (await whenReady(() => this.request(at, '/db/execute', body))).text;
  }

  /** Runs a query, waiting for a leader, and returns the response body. */
  async query(at: number, sql: string, level = 'linearizable'): Promise<string> {
    const path = `/db/query?level=${level}&q=${encodeURIComponent(sql)}`;
    return (await whenReady(() => this.request(at, path))).text;
  }

  async status(at: number): Promise<FormedStatus> {
    return JSON.parse((await this.request(at, '/status')).text) as FormedStatus;
  }

  /** The content hashes, once the given number of nodes have reported. */
  digests(count: number): Promise<readonly string[]> {
    return eventually('all nodes report their content hash', async () => {
      const { content } = JSON.parse((await this.request(0, '/consistency', '')).text) as {
        readonly content?: { readonly nodes: readonly { readonly digest: string }[] } | null;
      };
      const digests = content?.nodes.map(({ digest }) => digest).filter((one) => one !== '') ?? [];
      return digests.length === count && digests;
    });
  }

  /** Stops everything; the directories stay. */
  async stopAll(): Promise<void> {
    await Promise.all(this.#running.map((run) => run.stop()));
  }

  /** Stops everything and removes the directory. */
  async remove(): Promise<void> {
    await this.stopAll();
    removeDirectory(this.directory);
  }
}

/** Reads a file of a running node. Empty if it has disappeared. */
export const contentOf = (path: string): string => {
  try {
    return readFileSync(path, 'latin1');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return '';
    throw error;
  }
};

/** Waits for a command to print its join lines, and returns their tokens. */
const tokensOf = async (run: Running, count: number): Promise<readonly string[]> => {
  await run.waitForOutput(/waiting for /);
  // That message is on standard error, which may be read before standard output.
  await run.waitForOutput(new RegExp(`(?:^stockade join STK1-[^\\n]+\\n){${count}}`, 'm'));
  const lines = run.stdout.match(/^stockade join STK1-[^\n]+$/gm) ?? [];
  if (lines.length !== count) throw new Error(`${lines.length} join lines:\n${run.stdout}`);
  return lines.map((line) => line.slice('stockade join '.length));
};
