// The soak test's cluster, formed with `init`, `admit` and `join`. Node i (from 0) uses three
// consecutive ports from base + 10 i: HTTPS, peer and join.
import { type ChildProcess, type StdioOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { runtimeOptions } from '../launcher/run-program.mjs';
import { loopback, type Network } from './network.ts';

const waitMsMax = 120_000;
const pollIntervalMs = 100;

export interface NodesOptions {
  /** An existing directory for the logs. */
  readonly directory: string;
  readonly portBase: number;
  /** The entry point of `stockade`. */
  readonly program: string;
  readonly network?: Network;
  /** Further options of `stockade run`. */
  readonly runOptions?: readonly string[];
  /** The words to put before the command that runs node `index`. */
  readonly wrapperOf?: (index: number) => readonly string[];
}

export interface HttpResponse {
  readonly status: number;
  readonly body: Buffer;
}

export interface RequestOptions {
  readonly body?: string;
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** The fields of `/status` that the soak test uses. */
export interface Status {
  readonly store: {
    readonly leader: { readonly node_id: string };
    readonly outcome_chain: { readonly index: number; readonly chain: string };
  };
  readonly archive: { readonly archived_index: number };
  readonly processes: {
    readonly node: number;
    readonly writer: { readonly pid: number };
    readonly api_servers: { readonly pids: readonly number[] };
  };
  readonly alarms: readonly { readonly name: string; readonly message: string }[];
}

/** Waits until `condition` holds. @throws Error naming `description` on timeout */
export const waitUntil = async (
  description: string,
  condition: () => Promise<boolean>,
): Promise<void> => {
  const deadline = performance.now() + waitMsMax;
  while (!(await condition())) {
    if (performance.now() > deadline)
      throw new Error(`timed out after ${waitMsMax / 1000} s: ${description}`);
    await pause(pollIntervalMs);
  }
};

interface Node {
  readonly directory: string;
  child: ChildProcess | undefined;
}

export class Nodes {
  readonly directory: string;
  readonly #options: Required<NodesOptions>;
  readonly #nodes: Node[] = [];
  #agent: Agent | undefined;
  #auth = '';

  constructor(options: NodesOptions) {
    this.directory = options.directory;
    this.#options = { network: loopback, runOptions: [], wrapperOf: () => [], ...options };
  }

  /** Forms a cluster with one node per directory. The first directory holds the CAs. */
  async form(directories: readonly string[]): Promise<void> {
    const [first = ''] = directories;
    await this.stockade('init', '--name', 'n1', '--data', first, ...this.#addressOptions(0));
    this.#nodes.push({ directory: first, child: undefined });
    this.start(0);
    const ca = readFileSync(join(first, 'certs', 'client-ca.crt'));
    this.#agent = new Agent({ ca, keepAlive: true, maxSockets: 256 });
    this.#auth = `admin:${readFileSync(join(first, 'admin.password'), 'utf8').trim()}`;
    await this.waitForReady(0);
    for (const [index, directory] of directories.entries()) {
      if (index > 0) await this.admit(index, directory);
    }
  }

  /** The indexes of all nodes. */
  get all(): readonly number[] {
    return this.#nodes.map((_, index) => index);
  }

  /** The current directory of node `index`. */
  directoryOf(index: number): string {
    return this.#node(index).directory;
  }

  urlOf(index: number): string {
    return `https://${this.#options.network.hostOf(index)}:${this.#portOf(index)}`;
  }

  /** The process id of node `index`, or 0 if it is not running. */
  pidOf(index: number): number {
    const { child } = this.#node(index);
    return child === undefined || child.exitCode !== null || child.signalCode !== null
      ? 0
      : (child.pid ?? 0);
  }

  start(index: number): void {
    const node = this.#node(index);
    const log = openSync(join(this.directory, `n${index + 1}.log`), 'a');
    const args = ['run', '--config', join(node.directory, 'node.yaml')];
    const { runOptions, wrapperOf } = this.#options;
    node.child = this.#spawn(
      index,
      [...args, ...runOptions],
      ['ignore', log, log],
      wrapperOf(index),
    );
    closeSync(log);
  }

  /** Signals node `index`, waits for it to exit and returns its exit code. */
  async kill(index: number, signal: NodeJS.Signals): Promise<number | null> {
    const { child } = this.#node(index);
    if (child === undefined || this.pidOf(index) === 0) return null;
    const exit = new Promise<number | null>((resolve) => child.once('exit', resolve));
    child.kill(signal);
    return exit;
  }

  /** Whether node `index` reports ready. */
  async isReady(index: number): Promise<boolean> {
    const reply = await this.request(index, '/readyz', { timeoutMs: 3000 }).catch(() => undefined);
    return reply?.status === 200;
  }

  /** Waits until node `index` is ready. */
  async waitForReady(index: number): Promise<void> {
    await waitUntil(`n${index + 1} is ready`, async () => {
      if (this.pidOf(index) === 0)
        throw new Error(`n${index + 1} exited unexpectedly, see its log`);
      return this.isReady(index);
    });
  }

  /** Joins node `index` from an empty directory and starts it. */
  async admit(index: number, directory: string, extraArgs: readonly string[] = []): Promise<void> {
    const name = `n${index + 1}`;
    const admit = this.#command(0, ['admit', name, '--data', this.directoryOf(0), ...extraArgs]);
    const token = (): string => /^stockade join (STK1-\S+)/m.exec(admit.output())?.[1] ?? '';
    const joinAndStart = async (): Promise<void> => {
      await waitUntil(`a join line for ${name}`, () => Promise.resolve(token() !== ''));
      // The node must be a member before it starts, and `admit` exits once it has joined.
      const args = ['join', token(), '--no-start', '--data', directory];
      await this.#command(index, [...args, ...this.#addressOptions(index)]).done;
      this.#nodes[index] = { directory, child: undefined };
      this.start(index);
      await this.waitForReady(index);
    };
    await Promise.all([admit.done, joinAndStart()]).finally(() => admit.child.kill());
  }

  /** Kills and forgets node `index`, if there is one. It must be the last. */
  async forget(index: number): Promise<void> {
    if (index < this.#nodes.length) await this.kill(index, 'SIGKILL');
    this.#nodes.splice(index, 1);
  }

  /** Runs a `stockade` command on the first host. @throws Error on a nonzero exit code */
  stockade(...args: readonly string[]): Promise<string> {
    return this.#command(0, args).done;
  }

  /** Sends a request to node `index` as the administrator. Rejects on timeout. */
  request(index: number, path: string, options: RequestOptions = {}): Promise<HttpResponse> {
    const { body, headers, timeoutMs = 15_000 } = options;
    return new Promise((resolve, reject) => {
      const outgoing = request(
        {
          host: this.#options.network.hostOf(index),
          port: this.#portOf(index),
          agent: this.#agent,
          path,
          method: options.method ?? (body === undefined ? 'GET' : 'POST'),
          auth: this.#auth,
          timeout: timeoutMs,
          headers: {
            ...(body === undefined ? {} : { 'content-type': 'application/json' }),
            ...headers,
          },
        },
        (response) => {
          const chunks: Buffer[] = [];
          response.on('data', (chunk: Buffer) => chunks.push(chunk));
          response.on('error', reject);
          response.on('end', () =>
            resolve({ status: response.statusCode ?? 0, body: Buffer.concat(chunks) }),
          );
        },
      );
      // An overall deadline: the socket's own timeout restarts with every byte.
      const timer = setTimeout(() => outgoing.destroy(new Error('no response in time')), timeoutMs);
      outgoing.on('close', () => clearTimeout(timer));
      outgoing.on('error', reject);
      outgoing.end(body);
    });
  }

  /** The status of node `index`. Rejects if it does not respond. */
  async status(index: number): Promise<Status> {
    const { body } = await this.request(index, '/status', { timeoutMs: 5000 });
    return JSON.parse(body.toString()) as Status;
  }

  /** The rows of a query in the own database of node `index`. */
  async query(index: number, sql: string): Promise<readonly (readonly number[])[]> {
    const path = `/db/query?level=none&q=${encodeURIComponent(sql)}`;
    const text = (await this.request(index, path)).body.toString();
    if (text.includes('"error"')) throw new Error(text);
    return (JSON.parse(text) as { results: [{ values?: number[][] }] }).results[0].values ?? [];
  }

  /** Stops all nodes. */
  async stop(): Promise<void> {
    this.#agent?.destroy();
    for (const index of this.all) {
      // A paused process must be resumed before it can exit.
      if (this.pidOf(index) !== 0) process.kill(this.pidOf(index), 'SIGCONT');
    }
    await Promise.all(this.all.map((index) => this.kill(index, 'SIGINT')));
  }

  #node(index: number): Node {
    const node = this.#nodes[index];
    if (node === undefined) throw new Error(`there is no node ${index}`);
    return node;
  }

  #portOf(index: number): number {
    return this.#options.portBase + 10 * index;
  }

  #addressOptions(index: number): readonly string[] {
    const [host, port] = [this.#options.network.hostOf(index), this.#portOf(index)];
    return ['--advertise', host, '--http-port', String(port), '--peer-port', String(port + 1)];
  }

  /** Runs `stockade` on the host of node `index`, with the options that its launcher sets. */
  #spawn(
    index: number,
    args: readonly string[],
    stdio: StdioOptions,
    wrapper: readonly string[] = [],
  ): ChildProcess {
    const { network, program } = this.#options;
    const command = [process.execPath, ...runtimeOptions, '--max-semi-space-size=4', program];
    const [file = '', ...rest] = network.commandOn(index, [...wrapper, ...command, ...args]);
    return spawn(file, rest, { stdio, env: { PATH: '/usr/bin:/bin', MALLOC_ARENA_MAX: '1' } });
  }

  /** `done` resolves to the output, and rejects if the command fails or takes too long. */
  #command(index: number, args: readonly string[]) {
    const child = this.#spawn(index, args, ['ignore', 'pipe', 'pipe']);
    const timer = setTimeout(() => child.kill('SIGKILL'), waitMsMax);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        output += chunk.toString();
      });
    }
    const done = once(child, 'close').then(([code]) => {
      clearTimeout(timer);
      if (code !== 0) throw new Error(`${args[0]} exited with ${code}: ${output}`);
      return output;
    });
    return { child, done, output: () => output };
  }
}
