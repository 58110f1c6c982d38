// Sends each statement as a separate request, for a user who may not read, and so has no stream.
import { type ApiClient, workTimeoutMs } from '#cli/client/api-client.ts';
import type { BoundValue, RunOptions, ShellConnection } from './connection.ts';
import { parseResult, type ShellResult } from './results.ts';

type DataPath = '/db/request' | '/db/query' | '/db/execute';

/** A connection without state: no transaction or pragma lasts beyond its statement. */
export class SingleStatements implements ShellConnection {
  readonly keepsState = false;
  readonly transaction = 'none';
  readonly limits = {};
  readonly #client: ApiClient;
  readonly #path: DataPath;

  constructor(client: ApiClient, path: DataPath) {
    this.#client = client;
    this.#path = path;
  }

  run(statement: string, { level, signal }: RunOptions): Promise<ShellResult> {
    return this.#send(`level=${level}&raw_values`, statement, signal);
  }

  writeAtomically(statement: string, values: readonly BoundValue[]): Promise<ShellResult> {
    const parameters = values.map((value) => (value instanceof Uint8Array ? [...value] : value));
    return this.#send('transaction&raw_values', [statement, ...parameters]);
  }

  async #send(
    query: string,
    statement: string | readonly unknown[],
    signal?: AbortSignal,
  ): Promise<ShellResult> {
    const request = { path: `${this.#path}?${query}`, body: JSON.stringify([statement]), signal };
    return parseResult(await this.#client.request({ timeoutMs: workTimeoutMs, ...request }));
  }
}
