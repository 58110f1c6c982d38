// Nodes with certificates and empty data directories, for tests of automatic bootstrap. Node i
// (from 0) has HTTPS on base + 10 i and its peer port on the next port.
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { freePortBase, removeDirectory, retryDuringElection } from './cluster.ts';
import { RunningCommand } from './running-command.ts';

interface NodeResponse {
  readonly status: number;
  readonly text: string;
}

type RunOptions = ConstructorParameters<typeof RunningCommand>[1];

export class BootstrapNodes {
  readonly directory: string;
  readonly portBase: number;
  readonly #running: RunningCommand[] = [];

  private constructor(directory: string, portBase: number) {
    this.directory = directory;
    this.portBase = portBase;
  }

  /** Directories of `count` nodes with certificates of one authority. */
  static async prepare(count: number): Promise<BootstrapNodes> {
    const directory = join(mkdtempSync(join(tmpdir(), 'stockade-meet-')), 'nodes');
    const portBase = await freePortBase(count);
    prepareDirectory({
      root: directory,
      count,
      portBase,
      hashCost: bcryptCostMin,
      files: systemFiles,
      random: cryptoRandom,
      progress: () => undefined,
    });
    const nodes = new BootstrapNodes(directory, portBase);
    rmSync(join(nodes.data(0), 'bootstrap.json'));
    for (let nodeIndex = 1; nodeIndex < count; nodeIndex++)
      rmSync(join(nodes.data(nodeIndex), 'seeds.json'));
    return nodes;
  }

  directoryOf(nodeIndex: number): string {
    return join(this.directory, `n${nodeIndex + 1}`);
  }

  data(nodeIndex: number): string {
    return join(this.directoryOf(nodeIndex), 'data');
  }

  peer(nodeIndex: number): string {
    return `127.0.0.1:${this.portBase + 10 * nodeIndex + 1}`;
  }

  /** Replaces the data directory of node `nodeIndex` with an empty one. */
  emptyDisk(nodeIndex: number): void {
    const path = join(this.data(nodeIndex), 'identity.json');
    const identity = JSON.parse(readFileSync(path, 'utf8')) as object;
    rmSync(this.data(nodeIndex), { recursive: true });
    mkdirSync(this.data(nodeIndex), { mode: 0o700 });
    const store = randomBytes(16).toString('hex');
    const text = JSON.stringify({ ...identity, hasLog: false, store });
    writeFileSync(path, text, { mode: 0o600 });
  }

  /** The `--cluster.join` flag with the peer addresses of these nodes. */
  join(nodeIndexes: readonly number[]): readonly string[] {
    return ['--cluster.join', nodeIndexes.map((nodeIndex) => this.peer(nodeIndex)).join(',')];
  }

  /** Runs node `nodeIndex` as one of `expectedCount`. */
  run(
    nodeIndex: number,
    expectedCount: number,
    extraArgs: readonly string[],
    options: RunOptions = {},
  ): RunningCommand {
    const config = join(this.directoryOf(nodeIndex), 'node.yaml');
    return this.runConfig(
      config,
      ['--cluster.bootstrapExpect', String(expectedCount), ...extraArgs],
      options,
    );
  }

  /** Runs a configuration, to be stopped with the others. */
  runConfig(
    config: string,
    extraArgs: readonly string[],
    options: RunOptions = {},
  ): RunningCommand {
    const run = new RunningCommand(['run', '--config', config, ...extraArgs], options);
    this.#running.push(run);
    return run;
  }

  /** Sends a request as the administrator, retrying during elections. Returns the body. */
  async request(nodeIndex: number, path: string, body?: string, port?: number): Promise<string> {
    const targetPort = port ?? this.portBase + 10 * nodeIndex;
    return (await retryDuringElection(() => this.#requestOnce(targetPort, path, body))).text;
  }

  /** As {@link request}, without a retry. */
  requestOnce(nodeIndex: number, path: string, body?: string): Promise<NodeResponse> {
    return this.#requestOnce(this.portBase + 10 * nodeIndex, path, body);
  }

  #requestOnce(port: number, path: string, body?: string): Promise<NodeResponse> {
    const password = readFileSync(join(this.directory, 'admin.password'), 'utf8').trim();
    return new Promise((resolve, reject) => {
      const outgoing = request(
        {
          host: '127.0.0.1',
          port,
          path,
          agent: false,
          timeout: 90_000,
          ca: readFileSync(join(this.directoryOf(0), 'certs', 'client-ca.crt')),
          auth: `admin:${password}`,
          method: body === undefined ? 'GET' : 'POST',
          headers: body === undefined ? {} : { 'content-type': 'application/json' },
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
      outgoing.on('timeout', () => outgoing.destroy(new Error('no response in time')));
      outgoing.on('error', reject);
      outgoing.end(body);
    });
  }

  /** Stops all nodes. */
  async stop(): Promise<void> {
    await Promise.all(this.#running.splice(0).map((run) => run.stop()));
  }

  /** Stops all nodes and removes the directories. */
  async remove(): Promise<void> {
    await this.stop();
    removeDirectory(join(this.directory, '..'));
  }
}
