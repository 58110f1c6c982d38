// A minimal Hrana client for tests. It is one stream, whose requests rotate over the API servers.
import assert from 'node:assert/strict';
import type { TestApiServer } from '../test-api-server.ts';

interface HranaError {
  readonly code: string;
  readonly message: string;
  readonly extended_code?: string;
}

export interface StreamResult {
  readonly error?: HranaError;
  readonly response?: {
    readonly is_autocommit?: boolean;
    readonly entries?: readonly { readonly type: string }[];
    readonly done?: boolean;
    readonly result?: {
      readonly rows?: readonly (readonly { readonly value?: unknown }[])[];
      readonly step_results?: readonly unknown[];
      readonly step_errors?: readonly (HranaError | null)[];
    };
  };
}

export const execute = (sql: string, fields: object = {}): object => ({
  type: 'execute',
  stmt: { sql, ...fields },
});

/** What `@libsql/client` sends for `batch()`. An object is a whole `stmt`. */
export const batch = (texts: readonly (string | object)[], begin = 'BEGIN IMMEDIATE'): object => ({
  type: 'batch',
  batch: {
    steps: [
      { stmt: { sql: begin } },
      ...[...texts, 'COMMIT'].map((sql, step) => ({
        condition: { type: 'ok', step },
        stmt: typeof sql === 'string' ? { sql } : sql,
      })),
      {
        condition: { type: 'not', cond: { type: 'ok', step: texts.length + 1 } },
        stmt: { sql: 'ROLLBACK' },
      },
    ],
  },
});

/** What `@libsql/client` sends for the first statement of a transaction. */
export const beginWith = (sql: string, type = 'ok', fields: object = {}): object => ({
  type: 'batch',
  batch: {
    steps: [
      { stmt: { sql: 'BEGIN IMMEDIATE', want_rows: false } },
      { condition: { type, step: 0 }, stmt: { sql, ...fields } },
    ],
  },
});

/** For each result `ok` or its error code. A batch has the code of its first error. */
export const codesOf = (results: readonly StreamResult[]): readonly string[] =>
  results.map(
    ({ error, response }) => (error ?? response?.result?.step_errors?.find(Boolean))?.code ?? 'ok',
  );

export class HranaClient {
  baton: string | null = null;
  readonly #servers: readonly TestApiServer[];
  readonly #user: string;
  #sent = 0;

  constructor(servers: readonly TestApiServer[], user = 'admin') {
    this.#servers = servers;
    this.#user = user;
  }

  async send(...requests: readonly object[]): Promise<readonly StreamResult[]> {
    const server = this.#servers[this.#sent++ % this.#servers.length] ?? assert.fail();
    const body = JSON.stringify({ baton: this.baton, requests });
    const { status, text } = await server.send('POST', '/v3/pipeline', { user: this.#user, body });
    assert.equal(status, 200, text);
    const response = JSON.parse(text) as { baton: string | null; results: StreamResult[] };
    this.baton = response.baton;
    return response.results;
  }

  /** Sends each statement in an HTTP request of its own, and returns their codes. */
  async run(...texts: readonly string[]): Promise<string> {
    const codes: string[] = [];
    for (const text of texts) codes.push(...codesOf(await this.send(execute(text))));
    return codes.join(' ');
  }

  async value(sql: string): Promise<unknown> {
    const [result] = await this.send(execute(sql));
    assert.equal(result?.error, undefined);
    return result?.response?.result?.rows?.[0]?.[0]?.value;
  }

  /** Tries the text in every kind of request, outside and inside a transaction. */
  async assertRefused(sql: string): Promise<void> {
    const attempts = [{ type: 'sequence', sql }, execute(sql), { type: 'describe', sql }];
    const results = await this.send(
      ...attempts,
      batch([sql]),
      execute('BEGIN'),
      ...attempts,
      execute('ROLLBACK'),
    );
    const expected =
      /^SQLITE_AUTH (SQLITE_AUTH|SQL_MANY_STATEMENTS) \1 \1 ok SQLITE_AUTH \1 \1 ok$/;
    assert.match(codesOf(results).join(' '), expected, `${sql}: ${JSON.stringify(results)}`);
  }
}
