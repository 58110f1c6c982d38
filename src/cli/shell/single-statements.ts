// Sends each statement as a separate request: for a user who may not read, and so has no stream,
// and for a server of version 1.0.
import { type ApiClient, workTimeoutMs } from '#cli/client/api-client.ts';
import type { Connection, RunOptions } from './connection.ts';
import { parseResult, type StatementResult } from './results.ts';

type DataPath = '/db/request' | '/db/query' | '/db/execute';

export class SingleStatements implements Connection {
  readonly keepsState = false;
  readonly transaction = 'none';
  readonly limits = {};
  readonly #client: ApiClient;
  readonly #path: DataPath;

  constructor(client: ApiClient, path: DataPath) {
    this.#client = client;
    this.#path = path;
  }

  run(statement: string, { level, signal }: RunOptions): Promise<StatementResult> {
    return this.#send(`level=${level}&raw_values`, statement, signal);
  }

  writeAtomically(statement: string, values: readonly string[]): Promise<StatementResult> {
    return this.#send('transaction', [statement, ...values]);
  }

  async #send(
    query: string,
    statement: string | readonly string[],
    signal?: AbortSignal,
  ): Promise<StatementResult> {
    const request = { path: `${this.#path}?${query}`, body: JSON.stringify([statement]), signal };
    return parseResult(await this.#client.request({ timeoutMs: workTimeoutMs, ...request }));
  }
}
