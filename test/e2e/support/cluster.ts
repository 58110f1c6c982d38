// A real cluster for end-to-end tests: `stockade up` as a process of its own, its nodes as real
// processes, HTTPS with the CA it made. Everything is bounded and removed afterwards.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { Agent } from 'node:https';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { bcryptCostMin } from '#auth/credentials.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { systemFiles } from '#io/file-system.ts';
import { cryptoRandom } from '#io/random.ts';
import { stockadeProgram } from '#test/programs.ts';
import { type Answer, type AskOptions, askNode } from './request.ts';

/** Patience for anything that must happen; far above what it takes on an idle machine. */
export const patienceMs = 180_000;

/** cluster.json, as far as tests need it. */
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

/** How a command of `stockade` ended. */
export interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `stockade` to its end, in the directory `cwd`. */
export const stockade = (words: readonly string[], cwd = process.cwd()): Promise<Ended> =>
  new Promise((resolve) => {
    const child = spawn(process.execPath, [stockadeProgram, ...words], {
      cwd,
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: patienceMs,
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

/** Listens on a port of this machine; undefined when somebody has it. */
const listening = (port: number): Promise<Server | undefined> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });

const isFree = async (port: number): Promise<boolean> => {
  const server = await listening(port);
  await new Promise((resolve) => {
    if (server === undefined) resolve(undefined);
    else server.close(resolve);
  });
  return server !== undefined;
};

/**
 * A port base whose ports for `nodes` nodes are free now. The hundred ports from it on are of this
 * process until it ends, also those that nobody listens on yet: it holds the last one as a sign.
 */
export const freePortBase = async (nodes: number): Promise<number> => {
  for (let attempt = 0; attempt < 1000; attempt++) {
    const base = 10_000 + 100 * Math.floor(Math.random() * 200);
    const sign = await listening(base + 99);
    if (sign === undefined) continue;
    sign.unref();
    const ports = Array.from({ length: nodes }, (_, at) =>
      [0, 1, 2].map((by) => base + 10 * at + by),
    );
    const free = await Promise.all(ports.flat().map(isFree));
    if (free.every(Boolean)) return base;
    sign.close();
  }
  throw new Error('no free ports on this machine');
};

/**
 * Removes the directory of nodes. A process of theirs may still be making files there, be it that
 * the node was killed or that it ends with the test: then it is removed again.
 */
export const removeDirectory = (path: string): void =>
  rmSync(path, { recursive: true, force: true, maxRetries: 50, retryDelay: 20 });

/** Waits until `condition` gives something; fails after `patienceMs`. */
export const eventually = async <T>(
  what: string,
  condition: () => Promise<T | undefined | false>,
): Promise<T> => {
  const until = performance.now() + patienceMs;
  while (performance.now() < until) {
    const since = performance.now();
    const value = await condition();
    if (value !== undefined && value !== false) return value;
    // Asking must not take the processor from what is waited for.
    const pauseMs = Math.min(200, 20 + 2 * (performance.now() - since));
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  throw new Error(`waited in vain: ${what}`);
};

/** Codes of answers that concern who leads, or a node that has no time, not what was asked. */
const notNow = /"code":"(?:no_leader|not_leader|leadership_lost|unreachable|timeout)"/;

/** What a linearizable read is answered when nobody could confirm it. */
export const unanswered =
  /"code":"(?:not_leader|no_leader|timeout|unreachable|stale_read)"|"error":"[^"]*timeout/;

/**
 * Asks until the answer is another one than that nothing was done because leadership changes hands:
 * a node waits three seconds for that, and a busy machine may need longer to elect.
 */
export const waitForLeader = <Told extends Pick<Answer, 'status' | 'text'>>(
  ask: () => Promise<Told>,
): Promise<Told> =>
  eventually('somebody leads and takes the request', async () => {
    const answer = await ask();
    const isTold = answer.status < 503 || !notNow.test(answer.text);
    return isTold || /"applied":"(?:yes|unknown)"/.test(answer.text) ? answer : undefined;
  });

/**
 * What a node says while its database is late: its writer is being replaced, or an entry was under
 * way when the machine stood still.
 */
const isLate = /"code":"not_ready".*"applied":"no"|"error":"index \d+: timeout waiting for fsm"/;

/** `waitForLeader`, and asked again while the database is late. */
export const whenReady = <Told extends Pick<Answer, 'status' | 'text'>>(
  ask: () => Promise<Told>,
): Promise<Told> =>
  eventually('the database keeps up', async () => {
    const answer = await waitForLeader(ask);
    return isLate.test(answer.text) ? undefined : answer;
  });

/** For tests in which the leader is to stay though it, or a follower, stands still for a while. */
export const steadyElectionMs = 4000;

/** Who leads, and since which election. */
export interface Leadership {
  readonly at: number;
  readonly term: number;
}

const newDirectory = (parent = mkdtempSync(join(tmpdir(), 'stockade-e2e-'))): string =>
  join(parent, 'cluster');

/**
 * As `stockade up` does, with the cheapest hash: every API server of every test compares with it.
 */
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
  readonly #up: ChildProcess;
  readonly #agent: Agent;
  readonly #ca: string;
  readonly password: string;

  private constructor(
    directory: string,
    portBase: number,
    nodeCount: number,
    up: ChildProcess,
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

  /** Starts `stockade up` and waits until it says that all nodes serve. */
  static async start(
    nodes = 3,
    options: readonly string[] = [],
    parent?: string,
  ): Promise<Cluster> {
    const directory = newDirectory(parent);
    return Cluster.resume(directory, await prepare(directory, nodes), nodes, options);
  }

  /** The same as a joining node does it: `stockade up` makes the directory itself. */
  static async startFromNothing(nodes: number): Promise<Cluster> {
    const portBase = await freePortBase(nodes);
    const options = ['--nodes', String(nodes), '--port-base', String(portBase)];
    return Cluster.resume(newDirectory(), portBase, nodes, options);
  }

  /** Three nodes with more settings, in YAML, for each. */
  static async startWith(settings: string, options: readonly string[] = []): Promise<Cluster> {
    const [directory, count] = [newDirectory(), 3];
    const portBase = await prepare(directory, count);
    for (const name of ['n1', 'n2', 'n3'])
      appendFileSync(join(directory, name, 'node.yaml'), settings);
    return Cluster.resume(directory, portBase, count, options);
  }

  /** Three nodes whose leader stays: see `steadyElectionMs`. */
  static startSteady(options: readonly string[] = []): Promise<Cluster> {
    return Cluster.startWith(`raft:\n  electionMs: ${steadyElectionMs}\n`, options);
  }

  /** Starts `stockade up` on a directory. */
  static async resume(
    directory: string,
    portBase: number,
    nodes: number,
    options: readonly string[] = [],
  ): Promise<Cluster> {
    const up = spawn(process.execPath, [stockadeProgram, 'up', '--data', directory, ...options], {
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
    await eventually('stockade up serves', () => {
      if (up.exitCode !== null) throw new Error(`stockade up ended: ${stderr}`);
      return Promise.resolve(stdout.includes('Ctrl-C stops everything'));
    }).catch((error: unknown) => {
      // Its nodes end with it: they would only make what comes next slower.
      up.kill('SIGKILL');
      throw error;
    });
    return new Cluster(directory, portBase, nodes, up, stdout);
  }

  /** cluster.json as it is now. */
  get file(): ClusterFile {
    return JSON.parse(readFileSync(join(this.directory, 'cluster.json'), 'utf8')) as ClusterFile;
  }

  /** One request to node `at` (from 0), as the administrator unless said otherwise. */
  ask(at: number, path: string, options: AskOptions = {}): Promise<Answer> {
    const user = 'user' in options ? options.user : { name: 'admin', password: this.password };
    return askNode(this.#agent, this.portBase + 10 * at, path, { ...options, user });
  }

  /** Executes statements on node `at`; fails unless the answer is 200 without any error. */
  async execute(at: number, statements: readonly unknown[], query = ''): Promise<unknown> {
    const body = JSON.stringify(statements);
    const answer = await whenReady(() => this.ask(at, `/db/execute${query}`, { body }));
    assert.equal(answer.status, 200, answer.text);
    assert.doesNotMatch(answer.text, /"error"/);
    return answer.json;
  }

  /** Runs one query on node `at` and gives the rows. */
  async query(at: number, sql: string, level = 'weak'): Promise<readonly (readonly unknown[])[]> {
    const path = `/db/query?level=${level}&q=${encodeURIComponent(sql)}`;
    const answer = await whenReady(() => this.ask(at, path));
    assert.equal(answer.status, 200, answer.text);
    const body = answer.json as { results: { values?: unknown[][]; error?: string }[] };
    assert.equal(body.results[0]?.error, undefined, answer.text);
    return body.results[0]?.values ?? [];
  }

  /** Who leads, as node `ask` sees it; undefined when nobody does. */
  async leadership(ask = 0): Promise<Leadership | undefined> {
    const answer = await this.ask(ask, '/status', { timeoutMs: 5000 }).catch(() => undefined);
    const { store } = (answer?.json ?? {}) as {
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

  /** Number (from 0) of the node that leads, as node `ask` sees it; undefined when none does. */
  async leader(ask = 0): Promise<number | undefined> {
    return (await this.leadership(ask))?.at;
  }

  /** Waits until somebody leads, as node `ask` sees it, and was elected after the term `since`. */
  leading(ask = 0, since = 0): Promise<Leadership> {
    return eventually('somebody leads', async () => {
      const leadership = await this.leadership(ask);
      return leadership !== undefined && leadership.term > since ? leadership : undefined;
    });
  }

  /** Stops everything as Ctrl-C does and gives the exit code. */
  async stop(): Promise<number | null> {
    this.#agent.destroy();
    const { exitCode, signalCode } = this.#up;
    if (exitCode !== null || signalCode !== null) return exitCode;
    const ended = new Promise<number | null>((resolve) => this.#up.once('exit', resolve));
    this.#up.kill('SIGINT');
    return ended;
  }

  /** Stops everything and removes the directory. */
  async remove(): Promise<void> {
    await this.stop();
    removeDirectory(join(this.directory, '..'));
  }
}
