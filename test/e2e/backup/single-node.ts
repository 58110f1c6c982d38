// One node that a test starts several times: with or without a store, in any release, or as a copy.
import assert from 'node:assert/strict';
import { cpSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { BootstrapNodes } from '#test/e2e/support/bootstrap-nodes.ts';
import { RunningCommand } from '#test/e2e/support/running-command.ts';
import { type Status, untilArchived } from './stores.ts';

interface StartOptions {
  readonly storeFile?: string;
  /** Of backups; an hour by default. */
  readonly interval?: string;
  readonly program?: string;
  readonly environment?: Readonly<Record<string, string>>;
  /** From `copy`. It listens on the same addresses. */
  readonly directory?: string;
  readonly flags?: readonly string[];
}

export class SingleNode {
  readonly #nodes: BootstrapNodes;
  #running: RunningCommand | undefined;

  private constructor(nodes: BootstrapNodes) {
    this.#nodes = nodes;
  }

  static async prepare(t: TestContext): Promise<SingleNode> {
    const nodes = await BootstrapNodes.prepare(1);
    const node = new SingleNode(nodes);
    t.after(() => node.stop().then(() => nodes.remove()));
    return node;
  }

  get directory(): string {
    return this.#nodes.directoryOf(0);
  }

  async start(options: StartOptions): Promise<RunningCommand> {
    const { storeFile, interval = '1h', directory = this.directory, flags = [] } = options;
    const backups =
      storeFile === undefined
        ? []
        : ['--backup.auto.store', storeFile, `--backup.auto.interval=${interval}`];
    const run = ['run', '--config', join(directory, 'node.yaml'), '--cluster.bootstrapExpect=1'];
    this.#running = new RunningCommand(
      [...run, ...this.#nodes.join([0]), ...backups, ...flags],
      options,
    );
    await this.#running.waitForOutput(/"msg":"serving"/);
    return this.#running;
  }

  async stop(): Promise<void> {
    await this.#running?.stop();
  }

  /** Returns the directory of the copy. */
  copy(): string {
    const path = join(this.#nodes.directory, 'copy');
    const filter = (source: string) => !lstatSync(source).isSocket();
    cpSync(this.#nodes.directoryOf(0), path, { recursive: true, filter });
    return path;
  }

  async execute(sql: string, path = '/db/execute'): Promise<string> {
    const response = await this.#nodes.request(0, path, JSON.stringify([sql]));
    assert.doesNotMatch(response, /error/);
    return response;
  }

  async status(): Promise<Status> {
    return JSON.parse(await this.#nodes.request(0, '/status'));
  }

  /** Returns the timeline. */
  untilArchived(): Promise<number> {
    return untilArchived(() => this.status());
  }
}
