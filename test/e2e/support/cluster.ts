// Runs a real cluster with `stockade up` for end-to-end tests, and provides polling helpers.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { formatClusterFile, upLayout } from '#cli/up/layout.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { runtimeOf } from './old-release.ts';
import { type HttpResponse, type RequestOptions, sendRequest } from './request.ts';

/** The timeout for expected events. It is generous, to allow for overloaded machines. */
export const timeoutMs = 180_000;

/** The fields of cluster.json that tests use. */
export interface ClusterFile {
  readonly ca: string;
  readonly peerCa: string;
  readonly authority: string;
  readonly admin: {
    readonly user: string;
    readonly passwordFile: string;
    readonly certificate: string;
    readonly key: string;
  };
  readonly auth: string;
  readonly nodes: readonly {
    readonly name: string;
    readonly url: string;
    readonly peer: string;
    readonly pid: number;
    readonly data: string;
    readonly config: string;
  }[];
}

/** The exit code and output of a command. */
export interface CommandResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `stockade` to completion in `cwd`. */
export const stockade = (args: readonly string[], cwd = process.cwd()): Promise<CommandResult> =>
  new Promise((resolve) => {
    const child = spawn(process.execPath, [stockadeProgram, ...args], {
      cwd,
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: timeoutMs,
    });
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (chunk: Buffer) => {
      stdout += chunk.toString();
    });
    child.stderr.on('data', (chunk: Buffer) => {
      stderr += chunk.toString();
    });
    child.on('close', (code) => resolve({ code, stdout, stderr }));
  });

/** Listens on a port. Resolves to undefined if it is in use. */
const listen = (port: number): Promise<Server | undefined> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });

const isFree = async (port: number): Promise<boolean> => {
  const server = await listen(port);
  await new Promise((resolve) => {
    if (server === undefined) resolve(undefined);
    else server.close(resolve);
  });
  return server !== undefined;
};

/**
 * Finds free ports for `nodes` nodes. Reserves a block of 100 ports against other tests by
 * listening on the last one until this process exits.
 */
export const freePortBase = async (nodes: number): Promise<number> => {
  for (let attempt = 0; attempt < 1000; attempt++) {
    const base = 10_000 + 100 * Math.floor(Math.random() * 200);
    const reservation = await listen(base + 99);
    if (reservation === undefined) continue;
    reservation.unref();
    const ports = Array.from({ length: nodes }, (_, nodeIndex) =>
      [0, 1, 2].map((offset) => base + 10 * nodeIndex + offset),
    );
    const free = await Promise.all(ports.flat().map(isFree));
    if (free.every(Boolean)) return base;
    reservation.close();
  }
  throw new Error('no free ports on this machine');
};

/** Removes a directory, with retries because an exiting process may still create files in it. */
export const removeDirectory = (path: string): void =>
  rmSync(path, { recursive: true, force: true, maxRetries: 50, retryDelay: 20 });

/** Polls until `condition` returns a value. Fails after `timeoutMs`. */
export const eventually = async <T>(
  description: string,
  condition: () => Promise<T | undefined | false>,
): Promise<T> => {
  const startMs = performance.now();
  while (performance.now() < startMs + timeoutMs) {
    const since = performance.now();
    const value = await condition();
    if (value !== undefined && value !== false) return value;
    // Polling must not starve the awaited process of CPU.
    const pauseMs = Math.min(200, 20 + (since - startMs) / 20 + 2 * (performance.now() - since));
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  throw new Error(`timed out waiting until: ${description}`);
};

/** The error codes of a change of leader. */
const electionErrors = /"code":"(?:no_leader|not_leader|leadership_lost|unreachable)"/;

/** A read waits this long for a quorum, which a stalled machine may miss. */
const confirmMs = 1000;
const confirmTimeoutsMax = 2;

/** The errors of a linearizable read that no quorum confirmed. */
export const unconfirmedReadErrors =
  /"code":"(?:not_leader|no_leader|timeout|unreachable|stale_read)"|"error":"[^"]*timeout/;

/**
 * Retries a request that was not applied because of a leader change. A node waits three seconds for
 * a leader, and an election on a busy machine may take longer. Any `timeout` is returned, except
 * that of a read which really waited for a quorum, and even that is not retried for long.
 */
export const retryDuringElection = <Result extends Pick<HttpResponse, 'status' | 'text'>>(
  request: () => Promise<Result>,
): Promise<Result> => {
  let timeouts = 0;
  return eventually('a leader accepts the request', async () => {
    const sinceMs = performance.now();
    const response = await request();
    const { status, text } = response;
    if (status < 503 || /"applied":"(?:yes|unknown)"/.test(text)) return response;
    if (electionErrors.test(text)) return undefined;
    const hasWaited = performance.now() - sinceMs > 0.9 * confirmMs;
    if (!hasWaited || !text.includes('"error":"the request timed out"')) return response;
    timeouts += 1;
    return timeouts > confirmTimeoutsMax ? response : undefined;
  });
};

/** The errors of a node whose database lags after a writer restart or a machine stall. */
const laggingErrors =
  /"code":"not_ready".*"applied":"no"|"error":"index \d+: timeout waiting for fsm"/;

/** Like `retryDuringElection`, but also retries while the database lags. */
export const retryUntilReady = <Result extends Pick<HttpResponse, 'status' | 'text'>>(
  request: () => Promise<Result>,
): Promise<Result> =>
  eventually('the database keeps up', async () => {
    const response = await retryDuringElection(request);
    return laggingErrors.test(response.text) ? undefined : response;
  });

/** An election timeout long enough to keep the leader through short stalls. */
export const steadyElectionMs = 4000;

/** The leader and its term. */
export interface Leadership {
  /** The leader's node index, from 0. */
  readonly at: number;
  readonly term: number;
}

const newDirectory = (parent = mkdtempSync(join(tmpdir(), 'stockade-e2e-'))): string =>
  join(parent, 'cluster');

/** Prepares a directory like `stockade up`, with the lowest bcrypt cost to keep logins fast. */
const prepare = async (root: string, count: number): Promise<number> => {
  const portBase = await freePortBase(count);
  const effects = { files: systemFiles, random: cryptoRandom, progress: () => undefined };
  prepareDirectory({ root, count, portBase, hashCost: bcryptCostMin, ...effects });
  return portBase;
};

/** A running cluster. */
export class Cluster {
  readonly directory: string;
  readonly stdout: string;
  readonly portBase: number;
  readonly nodeCount: number;
  readonly #up: ChildProcess | undefined;
  readonly #agent: Agent;
  readonly #ca: string;
  readonly password: string;

  private constructor(
    directory: string,
    portBase: number,
    nodeCount: number,
    up: ChildProcess | undefined,
    stdout: string,
  ) {
    this.directory = directory;
    this.portBase = portBase;
    this.nodeCount = nodeCount;
    this.#up = up;
    this.stdout = stdout;
    this.#ca = readFileSync(this.file.ca, 'utf8');
    this.password = readFileSync(this.file.admin.passwordFile, 'utf8').trim();
    this.#agent = new Agent({ ca: this.#ca, keepAlive: true, maxSockets: 64 });
  }

  /** Starts `stockade up` and waits until all nodes are ready. */
  static async start(
    nodes = 3,
    options: readonly string[] = [],
    parent?: string,
  ): Promise<Cluster> {
    const directory = newDirectory(parent);
    return Cluster.resume(directory, await prepare(directory, nodes), nodes, options);
  }

  /** Lets `stockade up` create the directory itself, as a new user would. */
  static async startFromNothing(
    nodes: number,
    extra: readonly string[] = [],
    program = stockadeProgram,
  ): Promise<Cluster> {
    const portBase = await freePortBase(nodes);
    const options = ['--nodes', String(nodes), '--port-base', String(portBase), ...extra];
    return Cluster.resume(newDirectory(), portBase, nodes, options, program);
  }

  /** Starts a cluster with `settings` (YAML) appended to the configuration of each node. */
  static async startWith(
    settings: string,
    options: readonly string[] = [],
    count = 3,
    program = stockadeProgram,
    parent?: string,
  ): Promise<Cluster> {
    const directory = newDirectory(parent);
    const portBase = await prepare(directory, count);
    for (const name of ['n1', 'n2', 'n3'].slice(0, count))
      appendFileSync(join(directory, name, 'node.yaml'), settings);
    return Cluster.resume(directory, portBase, count, options, program);
  }

  /** Three nodes with a stable leader; see `steadyElectionMs`. */
  static startSteady(options: readonly string[] = []): Promise<Cluster> {
    return Cluster.startWith(`raft:\n  electionMs: ${steadyElectionMs}\n`, options);
  }

  /** Starts three nodes after `edit` has changed the text of each one's configuration. */
  static async startEdited(
    edit: (text: string, nodeIndex: number) => string,
    options: readonly string[] = [],
    program = stockadeProgram,
  ): Promise<Cluster> {
    const directory = newDirectory();
    const portBase = await prepare(directory, 3);
    for (const nodeIndex of [0, 1, 2]) {
      const path = join(directory, `n${nodeIndex + 1}`, 'node.yaml');
      writeFileSync(path, edit(readFileSync(path, 'utf8'), nodeIndex));
    }
    return Cluster.resume(directory, portBase, 3, options, program);
  }

  /** Starts `stockade up` on a directory. */
  static async resume(
    directory: string,
    portBase: number,
    nodes: number,
    options: readonly string[] = [],
    program = stockadeProgram,
  ): Promise<Cluster> {
    const up = spawn(runtimeOf(program), [program, 'up', '--data', directory, ...options], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let stdout = '';
    let stderr = '';
    up.stdout.on('data', (chunk: Buffer) => {
      stdout += chunk.toString();
    });
    up.stderr.on('data', (chunk: Buffer) => {
      stderr += chunk.toString();
    });
    await eventually('stockade up is ready', () => {
      if (up.exitCode !== null) throw new Error(`stockade up exited: ${stderr}`);
      return Promise.resolve(stdout.includes('Ctrl-C stops everything'));
    }).catch((error: unknown) => {
      // This also stops its nodes, which would slow down later tests.
      up.kill('SIGKILL');
      throw error;
    });
    return new Cluster(directory, portBase, nodes, up, stdout);
  }

  /** Only prepares a directory, with `settings` as in `startWith`. The test runs the nodes. */
  static async withoutNodes(count: number, settings = ''): Promise<Cluster> {
    const directory = newDirectory();
    const portBase = await prepare(directory, count);
    const layout = upLayout(directory, count, portBase);
    for (const { config } of layout.nodes) appendFileSync(config, settings);
    const nodes = layout.nodes.map((node) => ({ layout: node, pid: 0 }));
    writeFileSync(layout.clusterFile, formatClusterFile(layout, nodes));
    return new Cluster(directory, portBase, count, undefined, '');
  }

  /** The current content of cluster.json. */
  get file(): ClusterFile {
    return JSON.parse(readFileSync(join(this.directory, 'cluster.json'), 'utf8')) as ClusterFile;
  }

  /** Sends a request to node `nodeIndex` (from 0), by default as the administrator. */
  request(nodeIndex: number, path: string, options: RequestOptions = {}): Promise<HttpResponse> {
    const user = 'user' in options ? options.user : { name: 'admin', password: this.password };
    return sendRequest(this.#agent, this.portBase + 10 * nodeIndex, path, { ...options, user });
  }

  /** Executes statements on node `nodeIndex` and asserts that all succeed. */
  async execute(nodeIndex: number, statements: readonly unknown[], query = ''): Promise<unknown> {
    const body = JSON.stringify(statements);
    const response = await retryUntilReady(() =>
      this.request(nodeIndex, `/db/execute${query}`, { body }),
    );
    assert.equal(response.status, 200, response.text);
    assert.doesNotMatch(response.text, /"error"/);
    return response.json;
  }

  /** Runs one query on node `nodeIndex` and returns the rows. */
  async query(
    nodeIndex: number,
    sql: string,
    level = 'weak',
  ): Promise<readonly (readonly unknown[])[]> {
    const path = `/db/query?level=${level}&q=${encodeURIComponent(sql)}`;
    const response = await retryUntilReady(() => this.request(nodeIndex, path));
    assert.equal(response.status, 200, response.text);
    const body = response.json as { results: { values?: unknown[][]; error?: string }[] };
    assert.equal(body.results[0]?.error, undefined, response.text);
    return body.results[0]?.values ?? [];
  }

  /**
   * Runs a query on a node's own database, once that has every acknowledged write. A linearizable
   * read does not wait for that, because a follower forwards it.
   */
  async queryReplica(nodeIndex: number, sql: string): Promise<readonly (readonly unknown[])[]> {
    const getJson = async (path: string): Promise<unknown> =>
      (await this.request(nodeIndex, path).catch(() => undefined))?.json ?? {};
    const index = await eventually('a leader confirms its index', async () => {
      const read = await getJson('/db/query?level=strong&raft_index&q=SELECT+1');
      return (read as { raft_index?: number }).raft_index;
    });
    await eventually(`node ${nodeIndex} has applied entry ${index}`, async () => {
      const { store } = (await getJson('/status')) as { store?: { db_applied_index: number } };
      return store !== undefined && store.db_applied_index >= index;
    });
    return this.query(nodeIndex, sql, 'none');
  }

  /** The leader and term according to the given node, if there is a leader. */
  async leadership(observer = 0): Promise<Leadership | undefined> {
    const response = await this.request(observer, '/status', { timeoutMs: 5000 }).catch(
      () => undefined,
    );
    const { store } = (response?.json ?? {}) as {
      readonly store?: {
        readonly leader?: { readonly node_id?: string };
        readonly raft?: { readonly term?: number };
      };
    };
    const name = store?.leader?.node_id ?? '';
    return name === ''
      ? undefined
      : { at: Number(name.slice(1)) - 1, term: store?.raft?.term ?? 0 };
  }

  /** The leader's number (from 0) according to the given node, if there is a leader. */
  async leader(observer = 0): Promise<number | undefined> {
    return (await this.leadership(observer))?.at;
  }

  /** Waits until the given node knows a leader elected after the term `since`. */
  waitForLeader(observer = 0, since = 0): Promise<Leadership> {
    return eventually('there is a leader', async () => {
      const leadership = await this.leadership(observer);
      return leadership !== undefined && leadership.term > since ? leadership : undefined;
    });
  }

  /** Transfers leadership to a running node, once that has caught up. */
  transferTo(nodeIndex: number): Promise<Leadership> {
    const body = JSON.stringify({ id: `n${nodeIndex + 1}` });
    return eventually(`node ${nodeIndex} is the leader`, async () => {
      const leadership = await this.waitForLeader(nodeIndex);
      if (leadership.at === nodeIndex) return leadership;
      await this.request(leadership.at, '/leader?wait', { body }).catch(() => undefined);
      return undefined;
    });
  }

  /** Closes the connections of `request`, for which a draining node would wait. */
  disconnect(): void {
    this.#agent.destroy();
  }

  /** Signals `stockade up` itself. While it is stopped, it restarts no node. */
  signal(name: 'SIGSTOP' | 'SIGCONT'): void {
    this.#up?.kill(name);
  }

  /** Stops the cluster, by default as Ctrl-C does, and returns the exit code. */
  async stop(signal: NodeJS.Signals = 'SIGINT'): Promise<number | null> {
    this.#agent.destroy();
    const up = this.#up;
    if (up === undefined) return null;
    const { exitCode, signalCode } = up;
    if (exitCode !== null || signalCode !== null) return exitCode;
    const exited = new Promise<number | null>((resolve) => up.once('exit', resolve));
    up.kill(signal);
    return exited;
  }

  /** Stops everything and removes the directory. */
  async remove(): Promise<void> {
    await this.stop();
    removeDirectory(join(this.directory, '..'));
  }
}
