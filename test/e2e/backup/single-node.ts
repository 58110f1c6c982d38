// One node that a test starts several times: with or without a store, in any release, or as a copy.
import assert from 'node:assert/strict';
import { cpSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { bootstrapOptions, prepareBootstrap } from '#test/harness/bootstrap.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';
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
  readonly #cluster: Cluster;
  #running: RunningCommand | undefined;

  private constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  static async prepare(t: TestContext): Promise<SingleNode> {
    const cluster = await prepareBootstrap(1);
    const node = new SingleNode(cluster);
    t.after(() => cluster.remove());
    return node;
  }

  get directory(): string {
    return this.#cluster.node(0).directory;
  }

  async start(options: StartOptions): Promise<RunningCommand> {
    const { storeFile, interval = '1h', directory = this.directory, flags = [] } = options;
    const backups =
      storeFile === undefined
        ? []
        : ['--backup.auto.store', storeFile, `--backup.auto.interval=${interval}`];
    const run = [
      'run',
      '--config',
      join(directory, 'node.yaml'),
      ...bootstrapOptions(this.#cluster),
    ];
    this.#running = this.#cluster.command([...run, ...backups, ...flags], options);
    await this.#running.waitForOutput(serving);
    return this.#running;
  }

  async stop(): Promise<void> {
    await this.#running?.stop();
  }

  /** Returns the directory of the copy. */
  copy(): string {
    const path = join(this.#cluster.directory, 'copy');
    const filter = (source: string) => !lstatSync(source).isSocket();
    cpSync(this.#cluster.node(0).directory, path, { recursive: true, filter });
    return path;
  }

  /** Returns the text of the response, even if statements have failed. */
  send(statements: readonly string[], path = '/db/execute'): Promise<string> {
    return this.#cluster.responseText(0, path, JSON.stringify(statements));
  }

  async execute(sql: string, path?: string): Promise<string> {
    const response = await this.send([sql], path);
    assert.doesNotMatch(response, /error/);
    return response;
  }

  async status(): Promise<Status> {
    return JSON.parse(await this.#cluster.responseText(0, '/status'));
  }

  /** Returns the timeline. */
  untilArchived(): Promise<number> {
    return untilArchived(() => this.status());
  }
}
