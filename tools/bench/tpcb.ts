// Runs pgbench's TPC-B transaction with published clients, in a process of their own.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { clients, install } from '#test/orms/install.ts';

/** It ends after `seconds`, or after `count` transactions. */
export interface TpcbJob {
  /** `https:`, `wss:` or `postgres:`. */
  readonly url: string;
  /** How each transaction is sent. `setup` replaces the tables instead. */
  readonly style: 'setup' | 'statements' | 'savepoint' | 'batch';
  readonly accounts: number;
  /** Concurrent loops; 1 by default. */
  readonly clients?: number;
  readonly seconds?: number;
  readonly count?: number;
}

/** One application. It runs one job at a time, and keeps its connections between them. */
export class TpcbClient {
  readonly process: ChildProcess;
  readonly #exit = new AbortController();

  private constructor(env: NodeJS.ProcessEnv) {
    this.process = fork(join(clients, 'tpcb.mjs'), { env, execArgv: [] });
    this.process.once('exit', () => this.#exit.abort());
  }

  /** @param directory that of `stockade up`, whose user `application` it becomes */
  static async start(directory?: string): Promise<TpcbClient> {
    await install(clients);
    if (directory === undefined) return new TpcbClient(process.env);
    return new TpcbClient({
      NODE_EXTRA_CA_CERTS: join(directory, 'https-ca.crt'),
      DATABASE_TOKEN: readFileSync(join(directory, 'application.token'), 'utf8').trim(),
    });
  }

  /** Returns the transactions per second. @throws Error if one fails */
  async run(job: TpcbJob): Promise<number> {
    this.process.send(job);
    const [{ rate, error }] = await once(this.process, 'message', { signal: this.#exit.signal });
    if (error !== undefined) throw new Error(error);
    return rate;
  }
}
