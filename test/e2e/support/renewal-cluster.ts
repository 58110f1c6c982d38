// Three separately started nodes under load, for the tests of renewal and CA rotation. Set
// STOCKADE_TEST_FULL=1 to run those tests at full size.

import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { connect } from 'node:tls';
import { systemEffects } from '#base/io/effects.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { eventually, freePortBase, removeDirectory, steadyElectionMs } from './cluster.ts';
import { sendRequest } from './request.ts';
import { RunningCommand } from './running-command.ts';

export const allNodes = [0, 1, 2] as const;

export class RenewalCluster {
  readonly root = join(mkdtempSync(join(tmpdir(), 'stockade-renewal-')), 'cluster');
  readonly portBase: number;
  readonly nodes: RunningCommand[] = [];
  readonly #commands: RunningCommand[] = [];
  #nextId = 0;

  private constructor(portBase: number) {
    this.portBase = portBase;
  }

  static async start(): Promise<RenewalCluster> {
    const cluster = new RenewalCluster(await freePortBase(3));
    const { root, portBase } = cluster;
    const progress = (): void => undefined;
    prepareDirectory({
      root,
      count: 3,
      portBase,
      hashCost: bcryptCostMin,
      progress,
      ...systemEffects,
    });
    for (const at of allNodes) cluster.run(at);
    await cluster.waitUntilReady();
    assert.equal(await cluster.#execute(0, 'CREATE TABLE t (id INTEGER PRIMARY KEY)'), undefined);
    return cluster;
  }

  directory(at: number): string {
    return join(this.root, `n${at + 1}`);
  }

  read(at: number, file: string): string {
    return readFileSync(join(this.directory(at), 'certs', file), 'utf8');
  }

  run(at: number, ...settings: readonly string[]): RunningCommand {
    const config = ['--config', join(this.directory(at), 'node.yaml')];
    const node = this.command(
      'run',
      ...config,
      '--raft.electionMs',
      `${steadyElectionMs}`,
      ...settings,
    );
    this.nodes[at] = node;
    return node;
  }

  command(...args: readonly string[]): RunningCommand {
    const command = new RunningCommand(args);
    this.#commands.push(command);
    return command;
  }

  /** Runs a command on n1, and asserts its exit code. */
  async expect(code: number, ...args: readonly string[]): Promise<RunningCommand> {
    const command = this.command(...args, '--data', this.directory(0));
    assert.equal(await command.waitForExit(), code, command.stdout + command.stderr);
    return command;
  }

  /** A request on a new connection, which trusts the client CAs that the node trusts. */
  request(at: number, path: string, body?: string) {
    const password = readFileSync(join(this.root, 'admin.password'), 'utf8').trim();
    const agent = new Agent({ ca: this.read(at, 'client-ca.crt') });
    const options = { user: { name: 'admin', password }, ...(body && { body }) };
    return sendRequest(agent, this.portBase + 10 * at, path, options);
  }

  async waitUntilReady(nodes: readonly number[] = allNodes): Promise<void> {
    for (const at of nodes) {
      await eventually(`n${at + 1} is ready`, async () => {
        const path = '/db/query?level=linearizable&q=SELECT+1';
        return (await this.request(at, path).catch(() => undefined))?.status === 200;
      });
    }
  }

  async term(): Promise<number> {
    return Number(/"term":(\d+)/.exec((await this.request(0, '/status')).text)?.[1]);
  }

  /** The certificate that a node's API presents. */
  servedCertificate(at: number): Promise<X509Certificate> {
    return new Promise((resolve, reject) => {
      const options = {
        host: '127.0.0.1',
        port: this.portBase + 10 * at,
        rejectUnauthorized: false,
      };
      const socket = connect(options, () => {
        resolve(new X509Certificate(socket.getPeerCertificate().raw));
        socket.destroy();
      }).on('error', reject);
    });
  }

  /** Writes through these nodes until `stop`, which checks the rows and returns the failures. */
  startLoad(nodes: readonly number[] = allNodes) {
    const [acknowledged, failures]: [number[], string[]] = [[], []];
    let isStopped = false;
    const loops = nodes.map(async (at) => {
      while (!isStopped) {
        const id = this.#nextId++;
        const failure = await this.#execute(at, `INSERT INTO t VALUES (${id})`).catch(String);
        if (failure === undefined) acknowledged.push(id);
        else failures.push(`n${at + 1}: ${failure}`);
        await setTimeout(isFullSize && failure === undefined ? 0 : 100);
      }
    });
    const halt = async (): Promise<void> => {
      isStopped = true;
      await Promise.all(loops);
    };
    return {
      [Symbol.asyncDispose]: halt,
      stop: async () => {
        await halt();
        await this.waitUntilReady([0]);
        const query = `SELECT count(*) FROM t WHERE id IN (SELECT value FROM json_each(?))`;
        const body = JSON.stringify([[query, JSON.stringify(acknowledged)]]);
        const { text } = await this.request(0, '/db/query?level=linearizable', body);
        assert.ok(acknowledged.length > 0 && text.includes(`[[${acknowledged.length}]]`), text);
        return { writes: acknowledged.length, failures };
      },
    };
  }

  /** Returns the response if it is a failure. */
  async #execute(at: number, sql: string): Promise<string | undefined> {
    const { status, text } = await this.request(at, '/db/execute', JSON.stringify([sql]));
    return status === 200 && !text.includes('"error"') ? undefined : text;
  }

  async remove(): Promise<void> {
    await Promise.all(this.#commands.map((command) => command.stop('SIGKILL')));
    removeDirectory(join(this.root, '..'));
  }
}
