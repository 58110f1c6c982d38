// The least that a client of `/v3/socket` must do: its writes have keys and marks, but it handles
// no failure and decodes no row. It shows what the server can do.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { WebSocket } from 'ws';

interface Statement {
  readonly sql: string;
  readonly args: readonly number[];
}

interface Reply {
  readonly baton: string | null;
}

const keyPrefix = randomBytes(9).toString('base64url');
let keyCount = 0;
let mark: string | undefined;

const stmtOf = ({ sql, args }: Statement) => ({
  sql,
  args: args.map((value) => ({ type: 'integer', value: String(value) })),
});
const close = { type: 'close' };
const commit = [{ type: 'execute', stmt: { sql: 'COMMIT' } }, close];

class BareSocket {
  readonly #socket: WebSocket;
  readonly #waiting = new Map<number, (reply: Reply) => void>();
  #lastId = 0;

  private constructor(socket: WebSocket) {
    this.#socket = socket.on('message', (message: Buffer) => this.#receive(message.toString()));
  }

  static async open(url: string, token: string): Promise<BareSocket> {
    const headers = { authorization: `Bearer ${token}` };
    const socket = new WebSocket(`${url}/v3/socket`, ['stockade1'], { headers });
    await once(socket, 'open');
    return new BareSocket(socket);
  }

  call(baton: string | null, requests: readonly object[]): Promise<Reply> {
    const id = ++this.#lastId;
    const key = keyPrefix + (++keyCount).toString(36).padStart(8, '0');
    const head = JSON.stringify({ id, key, mark, attempt: 1, timeout_ms: 30_000 });
    this.#socket.send(`${head}\n${JSON.stringify({ baton, requests })}`);
    return new Promise((resolve) => this.#waiting.set(id, resolve));
  }

  #receive(message: string): void {
    const lineEnd = message.indexOf('\n');
    const head = JSON.parse(message.slice(0, lineEnd));
    assert.ok(head.status === 200 && !message.includes('"message":'), message);
    mark = head.mark;
    this.#waiting.get(head.id)?.(JSON.parse(message.slice(lineEnd)));
    this.#waiting.delete(head.id);
  }
}

/** Statements share one socket. A transaction has one to itself, from a pool. */
export const connectBare = async (url: string, token: string) => {
  const shared = await BareSocket.open(url, token);
  const idle: BareSocket[] = [];
  // The reply brings the first mark.
  await shared.call(null, [close]);
  const transaction = async ([first = assert.fail(), ...others]: readonly Statement[]) => {
    const socket = idle.pop() ?? (await BareSocket.open(url, token));
    const steps = [
      { stmt: { sql: 'BEGIN IMMEDIATE' } },
      { stmt: stmtOf(first), condition: { type: 'ok', step: 0 } },
    ];
    let { baton } = await socket.call(null, [{ type: 'batch', batch: { steps } }]);
    for (const one of others)
      ({ baton } = await socket.call(baton, [{ type: 'execute', stmt: stmtOf(one) }]));
    await socket.call(baton, commit);
    idle.push(socket);
  };
  const execute = (statement: Statement) =>
    shared.call(null, [{ type: 'execute', stmt: stmtOf(statement) }, close]);
  return { execute, transaction };
};
