// A client of one cluster's public API, logged in as its administrator.

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, get } from 'node:https';
import { makeLoginsFast } from '#test/harness/join.ts';
import { type RequestOptions, sendRequest } from '#test/harness/request.ts';
import type { Machine } from './machine.ts';

const timeoutMs = 20_000;
const streamMsMax = 180_000;

/** The fields of `/status` that the life test uses. */
export interface Status {
  readonly store: {
    readonly leader: { readonly node_id: string };
    readonly nodes: readonly { readonly id: string; readonly suffrage: string }[];
  };
  readonly archive?: {
    readonly timeline: number;
    readonly ranges: readonly { readonly timeline: number; readonly last_index: number }[];
  } | null;
  readonly alarms: readonly { readonly name: string; readonly message: string }[];
}

/** The last message of changes that a consumer has processed. */
export interface ChangesPosition {
  readonly history: string;
  readonly index: number;
}

interface Results {
  readonly results: readonly [{ readonly error?: string; readonly values?: readonly [number][] }];
  readonly raft_index: number;
}

/** A request that fails resolves to undefined, because nodes come and go throughout the test. */
export class Client {
  readonly #passwordFile: string;
  readonly #password: string;
  #agent = new Agent();

  /** Call it between `init` and the first start. It makes the administrator's logins cheap. */
  constructor(first: Machine) {
    this.#passwordFile = first.pathOf('admin.password');
    this.#password = readFileSync(this.#passwordFile, 'utf8').trim();
    makeLoginsFast(first);
    this.trust(first.pathOf('certs/client-ca.crt'));
  }

  /** For the commands that connect over HTTPS. */
  get loginOptions(): readonly string[] {
    return ['--user', 'admin', '--password-file', this.#passwordFile];
  }

  /** From now on, accepts only the CAs that this file has now. */
  trust(path: string): void {
    this.#agent = new Agent({ ca: readFileSync(path), keepAlive: true });
  }

  async status(machine: Machine): Promise<Status | undefined> {
    return (await this.#send(machine, '/status'))?.json as Status | undefined;
  }

  /** Returns the index of the write's log entry. */
  async execute(machine: Machine, sql: string): Promise<number | undefined> {
    const reply = await this.#runSql(machine, '/db/execute?raft_index', sql);
    return reply?.results[0].error === undefined ? reply?.raft_index : undefined;
  }

  /** Returns the first column, from the node's own database. */
  async query(machine: Machine, sql: string): Promise<readonly number[] | undefined> {
    const reply = await this.#runSql(machine, '/db/query?level=none', sql);
    return reply?.results[0].values?.map(([value]) => value);
  }

  /** Opens the stream of changes, by default at its end. Unlike other requests, it may reject. */
  async openChanges(machine: Machine, after?: ChangesPosition): Promise<IncomingMessage> {
    const query = after === undefined ? '' : `?history=${after.history}`;
    const request = get(`https://127.0.0.1:${machine.port}/db/changes${query}`, {
      agent: this.#agent,
      auth: `admin:${this.#password}`,
      headers: after === undefined ? {} : { 'last-event-id': after.index },
      signal: AbortSignal.timeout(streamMsMax),
    });
    // A later error also ends the response.
    request.on('error', () => undefined);
    const [response] = await once(request, 'response');
    return response as IncomingMessage;
  }

  /** Returns whether the node has done it. */
  async compactLog(machine: Machine): Promise<boolean> {
    const response = await this.#send(machine, '/snapshot?trailing_logs=1', { method: 'POST' });
    return response !== undefined;
  }

  async #runSql(machine: Machine, path: string, sql: string): Promise<Results | undefined> {
    const response = await this.#send(machine, path, { body: JSON.stringify([sql]) });
    return response?.json as Results | undefined;
  }

  async #send(machine: Machine, path: string, options: RequestOptions = {}) {
    const user = { name: 'admin', password: this.#password };
    const sent = sendRequest(this.#agent, machine.port, path, { user, timeoutMs, ...options });
    const response = await sent.catch(() => undefined);
    return response !== undefined && response.status < 300 ? response : undefined;
  }
}
