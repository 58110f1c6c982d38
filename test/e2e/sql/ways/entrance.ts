// One user's connections to a server, which the ways in share.
import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ApiClient } from '#cli/client/api-client.ts';
import { functions } from '#test/clients/javascript/support.ts';
import { sendRequest } from '#test/harness/request.ts';
import { CallClient } from '#test/http/hrana/call-client.ts';
import { SocketClient } from '#test/http/hrana/socket-client.ts';
import type { Client } from '../../../../clients/javascript/src/index.ts';
import type { Reply } from './way.ts';

export interface Login {
  readonly port: number;
  /** Of all nodes, for the clients that fail over. */
  readonly urls: readonly string[];
  /** The path of the CA certificate. */
  readonly ca: string;
  readonly token: string;
}

export interface Response extends Reply {
  readonly headers: Readonly<Record<string, unknown>>;
}

/** In any of the server's formats. */
export const replyFrom = (text: string): Reply => ({
  hasFailed: /"error":["{]|"step_errors":\[[^\]]*\{|^closed$/.test(text),
  text,
});

export class Entrance {
  readonly login: Login;
  /** That of the commands. */
  readonly apiClient: ApiClient;
  readonly clients: Readonly<Record<keyof typeof functions, Client>>;
  readonly #parameter: string | undefined;
  readonly #ca: string;
  readonly #agent: Agent;
  readonly #directory = mkdtempDisposableSync(join(tmpdir(), 'stockade-ways-'));

  /** @param parameter is added to the query of each request of `send` */
  constructor(login: Login, parameter?: string) {
    this.#parameter = parameter;
    const { port, urls, token } = login;
    this.login = login;
    this.#ca = readFileSync(login.ca, 'utf8');
    this.#agent = new Agent({ ca: this.#ca, keepAlive: true });
    this.apiClient = new ApiClient({
      url: new URL(`https://127.0.0.1:${port}`),
      ca: this.#ca,
      certificate: undefined,
      authorization: this.#authorization,
      credentialsHint: '',
    });
    const options = { urls, token, ca: this.#ca };
    this.clients = {
      createClient: functions.createClient(options),
      connection: functions.connection(options),
    };
  }

  /** The body is JSON, unless it is a string. */
  async send(path: string, body: unknown = '', method = 'POST', headers = {}): Promise<Response> {
    const target = [path, this.#parameter ?? []].flat().join(path.includes('?') ? '&' : '?');
    const response = await sendRequest(this.#agent, this.login.port, target, {
      method,
      headers: { authorization: this.#authorization, ...headers },
      body: typeof body === 'string' ? body : JSON.stringify(body),
    });
    const { hasFailed, text } = replyFrom(response.text);
    return { hasFailed: hasFailed || response.status !== 200, text, headers: response.headers };
  }

  /** Hrana's WebSocket. It has yet to log in. */
  openSocket(): SocketClient {
    return new SocketClient(this.login.port, { ca: this.#ca });
  }

  openCallSocket(): CallClient {
    const headers = { authorization: this.#authorization };
    return new CallClient(this.login.port, { ca: this.#ca, headers });
  }

  /** Returns the path of a file for a command. */
  fileWith(text: string): string {
    const path = join(this.#directory.path, 'script.sql');
    writeFileSync(path, text);
    return path;
  }

  close(): void {
    this.#directory.remove();
    this.#agent.destroy();
    this.apiClient.close();
    for (const client of Object.values(this.clients)) client.close();
  }

  get #authorization(): string {
    return `Bearer ${this.login.token}`;
  }
}
