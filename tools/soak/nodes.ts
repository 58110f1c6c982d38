// The soak test's cluster, formed with `init`, `admit` and `join`. Node i (from 0) uses three
// consecutive ports from base + 10 i: HTTPS, peer and join.
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdirSync, openSync, readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { join } from 'node:path';

const waitMsMax = 120_000;
const pollIntervalMs = 100;

/** The program paths of a build. */
export interface Build {
  /** The entry point of `stockade`. */
  readonly stockade: string;
}

export interface ProgramResult {
  readonly code: number | null;
  readonly text: string;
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
    readonly db_applied_index: number;
    readonly outcome_chain: { readonly index: number; readonly chain: string };
    readonly raft: { readonly term: number };
  };
  readonly processes: {
    readonly node: number;
    readonly writer: { readonly pid: number };
    readonly api_servers: { readonly pids: readonly number[] };
  };
  readonly alarms: readonly { readonly name: string; readonly message: string }[];
}

export const pause = (ms: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, ms));

/** Waits until `condition` holds. @throws Error naming `description` on timeout */
export const waitUntil = async (
  description: string,
  condition: () => Promise<boolean>,
  waitMs = waitMsMax,
): Promise<void> => {
  const deadline = performance.now() + waitMs;
  while (!(await condition())) {
    if (performance.now() > deadline)
      throw new Error(`timed out after ${waitMs / 1000} s: ${description}`);
    await pause(pollIntervalMs);
  }
};

/** Runs a program to completion with the current Node.js. */
export const run = (args: readonly string[]): Promise<ProgramResult> =>
  new Promise((resolve) => {
    const child = spawn(process.execPath, [...nodeOptions, ...args], {
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: waitMsMax,
      env: { PATH: '/usr/bin:/bin' },
    });
    const chunks: Buffer[] = [];
    child.stdout.on('data', (chunk: Buffer) => chunks.push(chunk));
    child.stderr.on('data', (chunk: Buffer) => chunks.push(chunk));
    child.on('close', (code) => resolve({ code, text: Buffer.concat(chunks).toString() }));
  });

const nodeOptions = ['--disable-warning=ExperimentalWarning'];

interface Node {
  readonly name: string;
  /** A replaced node keeps its name but gets a new directory. */
  directory: string;
  child: ChildProcess | undefined;
}

export class Nodes {
  readonly directory: string;
  readonly portBase: number;
  readonly #build: Build;
  readonly #nodes: Node[] = [];
  #agent: Agent | undefined;
  #auth = '';

  /** @param directory an existing parent directory for the nodes */
  constructor(directory: string, portBase: number, build: Build) {
    this.directory = directory;
    this.portBase = portBase;
    this.#build = build;
  }

  /** Forms a cluster with one node per directory. The first directory holds the CAs. */
  async form(directories: readonly string[]): Promise<void> {
    const [first = ''] = directories;
    const names = directories.map((_, index) => `n${index + 1}`);
    const args = ['init', '--name', 'n1', '--advertise', '127.0.0.1'];
    await this.stockade(...args, '--data', first, ...this.#ports(0));
    this.#nodes.push({ name: 'n1', directory: first, child: undefined });
    this.start(0);
    const ca = readFileSync(join(first, 'certs', 'client-ca.crt'));
    this.#agent = new Agent({ ca, keepAlive: true, maxSockets: 256 });
    this.#auth = `admin:${readFileSync(join(first, 'admin.password'), 'utf8').trim()}`;
    await this.waitForReady(0);
    for (const [index, directory] of directories.entries()) {
      if (index > 0) await this.admit(index, names[index] ?? '', directory);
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

  /** The process id of node `index`, or 0 if it is not running. */
  pidOf(index: number): number {
    const { child } = this.#node(index);
    return child === undefined || child.exitCode !== null || child.signalCode !== null
      ? 0
      : (child.pid ?? 0);
  }

  /** Starts node `index`, with its output in a file next to its data. */
  start(index: number): void {
    const node = this.#node(index);
    const log = openSync(join(node.directory, 'soak.log'), 'a');
    const args = ['run', '--config', join(node.directory, 'node.yaml')];
    node.child = spawn(process.execPath, [...nodeOptions, this.#build.stockade, ...args], {
      stdio: ['ignore', log, log],
      env: { PATH: '/usr/bin:/bin' },
    });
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
  async admit(
    index: number,
    name: string,
    directory: string,
    extraArgs: readonly string[] = [],
  ): Promise<void> {
    const authority = join(this.directoryOf(0), 'authority');
    const pathArgs = ['--data', this.directoryOf(0), '--authority', authority];
    const child = spawn(
      process.execPath,
      [...nodeOptions, this.#build.stockade, 'admit', name, ...pathArgs, ...extraArgs],
      { stdio: ['ignore', 'pipe', 'pipe'], env: { PATH: '/usr/bin:/bin' } },
    );
    let output = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        output += chunk.toString();
      });
    }
    const exit = new Promise<number | null>((resolve) => child.once('exit', resolve));
    try {
      let token = '';
      await waitUntil(`a join line for ${name}`, async () => {
        if (child.exitCode !== null) throw new Error(`admit ${name} exited: ${output}`);
        token = /^stockade join (STK1-\S+)/m.exec(output)?.[1] ?? '';
        return token !== '';
      });
      // The node must be a member before it starts, and `admit` exits once it has joined.
      const args = ['join', token, '--no-start', '--data', directory, ...this.#ports(index)];
      await this.stockade(...args, '--advertise', '127.0.0.1');
      this.#nodes[index] = { name, directory, child: undefined };
      this.start(index);
      await this.waitForReady(index);
      const code = await exit;
      if (code !== 0) throw new Error(`admit ${name} exited with ${code}: ${output}`);
    } finally {
      child.kill();
    }
  }

  /** Forgets node `index`, which must be the last one and already stopped. */
  forget(index: number): void {
    this.#nodes.splice(index, 1);
  }

  /** Runs a `stockade` command. @throws Error on a nonzero exit code */
  stockade(...args: readonly string[]): Promise<string> {
    return requireSuccess(args, run([this.#build.stockade, ...args]));
  }

  /** Sends a request to node `index` as the administrator. Rejects on timeout. */
  request(index: number, path: string, options: RequestOptions = {}): Promise<HttpResponse> {
    const { body, headers, timeoutMs = 15_000 } = options;
    return new Promise((resolve, reject) => {
      const outgoing = request(
        {
          host: '127.0.0.1',
          port: this.portBase + 10 * index,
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

  /** The leader's number, according to any node. */
  async leader(): Promise<number> {
    for (const index of this.all) {
      const status = await this.status(index).catch(() => undefined);
      const found = this.#nodes.findIndex(({ name }) => name === status?.store.leader.node_id);
      if (found >= 0) return found;
    }
    throw new Error('no node knows a leader');
  }

  /** Stops all nodes. */
  async stop(): Promise<void> {
    this.#agent?.destroy();
    for (const index of this.all) {
      // A paused process must be resumed before it can exit.
      if (this.pidOf(index) !== 0) process.kill(this.pidOf(index), 'SIGCONT');
    }
    await Promise.all(this.all.map((index) => this.kill(index, 'SIGTERM')));
  }

  #node(index: number): Node {
    const node = this.#nodes[index];
    if (node === undefined) throw new Error(`there is no node ${index}`);
    return node;
  }

  #ports(index: number): readonly string[] {
    const port = this.portBase + 10 * index;
    return ['--http-port', String(port), '--peer-port', String(port + 1)];
  }
}

const requireSuccess = async (
  args: readonly string[],
  result: Promise<ProgramResult>,
): Promise<string> => {
  const { code, text } = await result;
  if (code !== 0) throw new Error(`${args.slice(0, 2).join(' ')} exited with ${code}: ${text}`);
  return text;
};

/** A new directory for a replaced node. */
export const newDirectory = (parent: string, name: string): string => {
  mkdirSync(parent, { recursive: true });
  return join(parent, `${name}-${Date.now().toString(36)}`);
};
