// A cluster of real nodes: requests to them, who leads, and their end. Either `stockade up` runs
// the nodes, or the test starts each with `node`. join.ts and bootstrap.ts form other clusters.
import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { dirname, join } from 'node:path';
import { formatClusterFile, upLayout } from '#cli/up/layout.ts';
import { type CommandOptions, RunningCommand } from './command.ts';
import { newDirectory, removeDirectory } from './files.ts';
import { ClusterNode, type NodeOptions } from './node.ts';
import { freePortBase } from './ports.ts';
import { type HttpResponse, type RequestOptions, sendRequest } from './request.ts';
import { retryDuringElection, retryUntilReady } from './retry.ts';
import { type ClusterFile, type Place, prepareUp, readClusterFile, runUp } from './up.ts';
import { eventually } from './wait.ts';

/**
 * For a test that any election would fail, and that says why. The leader outlasts a short stall of
 * the machine. After a longer one, the ranking moves the leadership whatever the timeout is.
 */
export const steadyElectionMs = 4000;

/** The default up to 1.7. A node of such a release starts only if its value is the cluster's. */
export const keysOff = 'db.foreignKeys: false\n';

/** The leader and its term. */
export interface Leadership {
  /** The leader's node index, from 0. */
  readonly at: number;
  readonly term: number;
}

/** The fields of `/status` that most tests use. */
export interface NodeStatus {
  readonly store: {
    readonly leader: { readonly node_id: string };
    readonly nodes: readonly { readonly id: string; readonly suffrage: string }[];
    readonly raft: { readonly term: number; readonly commit_index: number };
  };
  readonly processes: { readonly node: number };
  readonly alarms: readonly { readonly name: string; readonly message: string }[];
}

/** The CA that the administrator trusts, and the password. */
interface Login {
  readonly ca: string;
  readonly password: string;
}

export const readLogin = (caFile: string, passwordFile: string): Login => ({
  ca: readFileSync(caFile, 'utf8'),
  password: readFileSync(passwordFile, 'utf8').trim(),
});

export interface ClusterOptions extends Place {
  /** Called for each request. By default, the node's own CA and the password of `prepareUp`. */
  readonly loginAt?: (node: ClusterNode) => Login;
  /** Otherwise each request has a new connection, so that no stopping node waits for one. */
  readonly keepsAlive?: boolean;
  readonly nodeOptionsOf?: (nodeIndex: number) => Partial<NodeOptions>;
  readonly up?: RunningCommand;
}

/** Nodes are counted from 0. */
export class Cluster {
  readonly directory: string;
  readonly portBase: number;
  readonly nodeCount: number;
  /** What `stockade up` had printed when it was ready. */
  readonly stdout: string;
  readonly #options: ClusterOptions;
  readonly #nodes = new Map<number, ClusterNode>();
  readonly #commands: RunningCommand[] = [];
  #keptAgent: Agent | undefined;

  constructor(options: ClusterOptions) {
    this.directory = options.directory;
    this.portBase = options.portBase;
    this.nodeCount = options.nodeCount;
    this.stdout = options.up?.stdout ?? '';
    this.#options = options;
  }

  /** Starts `stockade up` and waits until all nodes are ready. */
  static start(nodes = 3, options: readonly string[] = [], parent?: string): Promise<Cluster> {
    return Cluster.startWith('', options, nodes, undefined, parent);
  }

  /** Lets `stockade up` create the directory itself, as a new user would. */
  static async startFromNothing(
    nodes: number,
    extra: readonly string[] = [],
    program?: string,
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
    program?: string,
    parent?: string,
  ): Promise<Cluster> {
    const { directory, portBase } = await prepareUp(count, settings, parent);
    return Cluster.resume(directory, portBase, count, options, program);
  }

  /** Three nodes with `steadyElectionMs`. */
  static startSteady(options: readonly string[] = [], settings = ''): Promise<Cluster> {
    return Cluster.startWith(`${settings}raft:\n  electionMs: ${steadyElectionMs}\n`, options);
  }

  /** Starts three nodes after `edit` has changed the text of each one's configuration. */
  static async startEdited(
    edit: (text: string, nodeIndex: number) => string,
    options: readonly string[] = [],
    program?: string,
  ): Promise<Cluster> {
    const { directory, portBase } = await prepareUp(3);
    for (const [at, { config }] of upLayout(directory, 3, portBase).nodes.entries())
      writeFileSync(config, edit(readFileSync(config, 'utf8'), at));
    return Cluster.resume(directory, portBase, 3, options, program);
  }

  /** Starts `stockade up` on a directory. */
  static async resume(
    directory: string,
    portBase: number,
    nodeCount: number,
    options: readonly string[] = [],
    program?: string,
  ): Promise<Cluster> {
    const up = await runUp(directory, options, program);
    return Cluster.#fromFile({ directory, portBase, nodeCount, up });
  }

  /** Only prepares a directory, with `settings` as in `startWith`. The test runs the nodes. */
  static async withoutNodes(
    count: number,
    settings = '',
    nodeOptions: Partial<NodeOptions> = {},
  ): Promise<Cluster> {
    const place = await prepareUp(count, settings);
    const layout = upLayout(place.directory, count, place.portBase);
    const nodes = layout.nodes.map((node) => ({ layout: node, pid: 0 }));
    writeFileSync(layout.clusterFile, formatClusterFile(layout, nodes));
    return Cluster.#fromFile({ ...place, nodeOptionsOf: () => nodeOptions });
  }

  static #fromFile(options: ClusterOptions): Cluster {
    const { ca, admin } = readClusterFile(options.directory);
    const login = readLogin(ca, admin.passwordFile);
    return new Cluster({ ...options, loginAt: () => login, keepsAlive: true });
  }

  /** The current content of cluster.json, which only the layout of `stockade up` has. */
  get file(): ClusterFile {
    return readClusterFile(this.directory);
  }

  /** That of the administrator. */
  get password(): string {
    return this.#loginAt(this.node(0)).password;
  }

  /** The numbers below `nodeCount`. */
  get indexes(): readonly number[] {
    return [...Array(this.nodeCount).keys()];
  }

  /** Also a node that has yet to join. It knows nothing of a process that `stockade up` runs. */
  node(nodeIndex: number): ClusterNode {
    const name = `n${nodeIndex + 1}`;
    const node =
      this.#nodes.get(nodeIndex) ??
      new ClusterNode(
        {
          name,
          directory: join(this.directory, name),
          port: this.portBase + 10 * nodeIndex,
          runLaunch: { hasOwnSession: true },
          ...this.#options.nodeOptionsOf?.(nodeIndex),
        },
        (args, options) => this.command(args, options),
      );
    this.#nodes.set(nodeIndex, node);
    return node;
  }

  /** Starts a `stockade` command that is stopped with the cluster. */
  command(args: readonly string[], options: CommandOptions = {}): RunningCommand {
    const command = new RunningCommand(args, options);
    this.#commands.push(command);
    return command;
  }

  /** The options with which a command logs in at a node as the administrator. */
  loginOptions(nodeIndex: number): readonly string[] {
    const first = this.node(0);
    const shared = join(this.directory, 'admin.password');
    const password = existsSync(shared) ? shared : first.pathOf('admin.password');
    const login = ['--user', 'admin', '--password-file', password];
    return [
      '--server',
      this.node(nodeIndex).url,
      '--ca',
      first.pathOf('certs/client-ca.crt'),
      ...login,
    ];
  }

  /** Sends one request, by default as the administrator. */
  async request(
    nodeIndex: number,
    path: string,
    options: RequestOptions = {},
  ): Promise<HttpResponse> {
    const node = this.node(nodeIndex);
    const { ca, password } = this.#loginAt(node);
    const defaults = { host: node.host, user: { name: 'admin', password } };
    return await sendRequest(this.#agentFor(ca), node.port, path, { ...defaults, ...options });
  }

  /** The body of the response to a request, which is repeated during an election. */
  async responseText(nodeIndex: number, path: string, body?: string): Promise<string> {
    const options = body === undefined ? {} : { body };
    return (await retryDuringElection(() => this.request(nodeIndex, path, options))).text;
  }

  async status(nodeIndex: number): Promise<NodeStatus> {
    return JSON.parse((await this.request(nodeIndex, '/status')).text) as NodeStatus;
  }

  /** False also if the node is down. */
  async isReady(nodeIndex: number, options: RequestOptions = {}): Promise<boolean> {
    const response = await this.request(nodeIndex, '/readyz', options).catch(() => undefined);
    return response?.status === 200;
  }

  /** Sends statements until a leader takes them. The response may be an error. */
  tryExecute(nodeIndex: number, statements: readonly unknown[], query = ''): Promise<HttpResponse> {
    const body = JSON.stringify(statements);
    return retryUntilReady(() => this.request(nodeIndex, `/db/execute${query}`, { body }));
  }

  /** Executes statements and asserts that all succeed. */
  async execute(nodeIndex: number, statements: readonly unknown[], query = ''): Promise<unknown> {
    const response = await this.tryExecute(nodeIndex, statements, query);
    assert.equal(response.status, 200, response.text);
    assert.doesNotMatch(response.text, /"error"/);
    return response.json;
  }

  /** Sends a query until the node can serve it. The response may be an error. */
  tryQuery(nodeIndex: number, sql: string, level = 'weak'): Promise<HttpResponse> {
    const path = `/db/query?level=${level}&q=${encodeURIComponent(sql)}`;
    return retryUntilReady(() => this.request(nodeIndex, path));
  }

  /** Runs one query and returns the rows. */
  async query(
    nodeIndex: number,
    sql: string,
    level = 'weak',
  ): Promise<readonly (readonly unknown[])[]> {
    const response = await this.tryQuery(nodeIndex, sql, level);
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
    this.#keptAgent?.destroy();
  }

  /** Signals `stockade up` itself. While it is stopped, it restarts no node. */
  signal(name: 'SIGSTOP' | 'SIGCONT'): void {
    this.#options.up?.kill(name);
  }

  /** Stops all nodes and commands, by default as Ctrl-C does. Returns the exit code of `up`. */
  async stop(signal: NodeJS.Signals = 'SIGINT'): Promise<number | null> {
    this.disconnect();
    const commands = this.#commands.splice(0);
    // A paused process must be resumed before it can exit.
    for (const command of commands) command.kill('SIGCONT');
    const [code = null] = await Promise.all([
      this.#options.up?.stop(signal),
      ...commands.map((command) => command.stop(signal)),
    ]);
    return code;
  }

  /** Ends everything, and removes the directory with its parent. */
  async remove(): Promise<void> {
    await Promise.all(this.#nodes.values().map((node) => node.kill()));
    await this.stop();
    removeDirectory(dirname(this.directory));
  }

  #loginAt(node: ClusterNode): Login {
    return (
      this.#options.loginAt?.(node) ??
      readLogin(node.pathOf('certs/client-ca.crt'), join(this.directory, 'admin.password'))
    );
  }

  #agentFor(ca: string): Agent {
    if (!this.#options.keepsAlive) return new Agent({ ca });
    this.#keptAgent ??= new Agent({ ca, keepAlive: true, maxSockets: 64 });
    return this.#keptAgent;
  }
}

/** Waits until these nodes, which may still be down, report that they are ready. */
export const waitUntilReady = async (cluster: Cluster, ...nodeIndexes: readonly number[]) => {
  for (const at of nodeIndexes) {
    await eventually(`node ${at} is ready`, () => {
      cluster.node(at).requireNoExit();
      return cluster.isReady(at);
    });
  }
};
