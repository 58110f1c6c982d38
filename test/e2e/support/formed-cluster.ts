// A cluster formed with `init --admit` and `join`, as in production. Node i (from 0) uses the
// directory `n<i+1>` and three consecutive ports from base + 10 i: HTTPS, peer and join.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { eventually, freePortBase, removeDirectory, retryUntilReady } from './cluster.ts';
import { RunningCommand } from './running-command.ts';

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
  readonly #running: RunningCommand[] = [];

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
  async init(
    names: readonly string[],
    extraArgs: readonly string[] = [],
  ): Promise<readonly string[]> {
    const args = ['init', '--name', 'n1', '--advertise', '127.0.0.1'];
    const run = this.start([...args, '--admit', names.join(','), ...extraArgs, ...this.options(0)]);
    return waitForTokens(run, names.length);
  }

  /** Prepares the first node with `init`, and runs it with these options and fast logins. */
  async runFirst(...settings: readonly string[]): Promise<RunningCommand> {
    const init = this.start([
      'init',
      '--name',
      'n1',
      '--advertise',
      '127.0.0.1',
      ...this.options(0),
    ]);
    assert.equal(await init.waitForExit(), 0, init.stderr);
    const path = join(this.data(0), 'auth.json');
    const [admin] = JSON.parse(readFileSync(path, 'utf8')) as readonly object[];
    const password = readFileSync(join(this.data(0), 'admin.password'), 'utf8').trim();
    writeFileSync(
      path,
      JSON.stringify([{ ...admin, password: hashPassword(password, bcryptCostMin) }]),
    );
    const node = this.runNode(0, ...settings);
    await node.waitForOutput(/"msg":"serving"/);
    return node;
  }

  /** Joins as node `nodeIndex`, runs it with these options, and waits until it is a voter. */
  async runVoter(
    nodeIndex: number,
    token: string,
    ...settings: readonly string[]
  ): Promise<RunningCommand> {
    const joining = this.join(nodeIndex, token, ['--no-start']);
    assert.equal(await joining.waitForExit(), 0, joining.stderr);
    const node = this.runNode(nodeIndex, ...settings);
    await node.waitForOutput(/"msg":"serving"/);
    await eventually('the node is a voter', async () => {
      const { nodes } = (await this.status(nodeIndex)).store;
      return nodes.some(({ id, suffrage }) => id === `n${nodeIndex + 1}` && suffrage === 'voter');
    });
    return node;
  }

  /** Forms three voters that run with these options, and without a supervisor. */
  async runThree(...settings: readonly string[]): Promise<RunningCommand[]> {
    const first = await this.runFirst(...settings);
    const { tokens } = await this.admit(0, ['n2', 'n3']);
    const others = tokens.map((token, at) => this.runVoter(at + 1, token, ...settings));
    return [first, ...(await Promise.all(others))];
  }

  /** Runs a node whose directory exists. */
  runNode(nodeIndex: number, ...settings: readonly string[]): RunningCommand {
    return this.start(['run', '--config', join(this.data(nodeIndex), 'node.yaml'), ...settings]);
  }

  /** The options of node `nodeIndex`: directory and ports. */
  options(nodeIndex: number, data = this.data(nodeIndex)): readonly string[] {
    const port = this.portBase + 10 * nodeIndex;
    return ['--data', data, '--http-port', String(port), '--peer-port', String(port + 1)];
  }

  data(nodeIndex: number): string {
    return join(this.directory, `n${nodeIndex + 1}`);
  }

  /** Starts a long-running command that is stopped with the cluster. */
  start(args: readonly string[], input?: string): RunningCommand {
    const run = new RunningCommand(args, input === undefined ? {} : { input });
    this.#running.push(run);
    return run;
  }

  /** Joins as node `nodeIndex` with a token on standard input. */
  join(
    nodeIndex: number,
    token: string,
    extraArgs: readonly string[] = [],
    data?: string,
  ): RunningCommand {
    return this.start(['join', '-', ...extraArgs, ...this.options(nodeIndex, data)], `${token}\n`);
  }

  /** Opens grants on node `from`. Returns the running command and its tokens. */
  async admit(
    from: number,
    names: readonly string[],
    extraArgs: readonly string[] = [],
    input?: string,
  ): Promise<{ readonly run: RunningCommand; readonly tokens: readonly string[] }> {
    const authority = join(this.data(0), 'authority');
    const locationArgs = ['--data', this.data(from), '--authority', authority];
    const run = this.start(['admit', ...names, ...locationArgs, ...extraArgs], input);
    return { run, tokens: await waitForTokens(run, names.length) };
  }

  /** One request to node `nodeIndex` as the administrator, unless `authorization` is given. */
  request(
    nodeIndex: number,
    path: string,
    body?: string | Buffer,
    authorization?: string,
  ): Promise<FormedResponse> {
    const password = readFileSync(join(this.data(0), 'admin.password'), 'utf8').trim();
    return new Promise((resolve, reject) => {
      const outgoing = request(
        {
          host: '127.0.0.1',
          port: this.portBase + 10 * nodeIndex,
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
  async execute(nodeIndex: number, ...statements: readonly string[]): Promise<string> {
    const body = JSON.stringify(statements);
    return (await retryUntilReady(() => this.request(nodeIndex, '/db/execute', body))).text;
  }

  /** Runs a query, waiting for a leader, and returns the response body. */
  async query(nodeIndex: number, sql: string, level = 'linearizable'): Promise<string> {
    const path = `/db/query?level=${level}&q=${encodeURIComponent(sql)}`;
    return (await retryUntilReady(() => this.request(nodeIndex, path))).text;
  }

  async status(nodeIndex: number): Promise<FormedStatus> {
    return JSON.parse((await this.request(nodeIndex, '/status')).text) as FormedStatus;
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
export const readFileIfExists = (path: string): string => {
  try {
    return readFileSync(path, 'latin1');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return '';
    throw error;
  }
};

/** Waits for a command to print its join lines, and returns their tokens. */
const waitForTokens = async (run: RunningCommand, count: number): Promise<readonly string[]> => {
  await run.waitForOutput(/waiting for /);
  // That message is on standard error, which may be read before standard output.
  await run.waitForOutput(new RegExp(`(?:^stockade join STK1-[^\\n]+\\n){${count}}`, 'm'));
  const lines = run.stdout.match(/^stockade join STK1-[^\n]+$/gm) ?? [];
  if (lines.length !== count) throw new Error(`${lines.length} join lines:\n${run.stdout}`);
  return lines.map((line) => line.slice('stockade join '.length));
};
