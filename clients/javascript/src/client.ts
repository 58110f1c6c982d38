// libSQL's `Client` for a Stockade cluster.

import type {
  BatchStatement,
  Client,
  InArgs,
  InStatement,
  IntMode,
  ResultSet,
  Transaction,
  TransactionMode,
} from './api.ts';
import type { Outcome } from './call.ts';
import { Dispatcher } from './dispatcher.ts';
import { clientClosed, LibsqlError } from './errors.ts';
import { type ConnectionOptions, invalidOption } from './options.ts';
import { isQuery, pipelineOf } from './pipeline.ts';
import {
  batchRequests,
  beginOf,
  executeRequest,
  scriptRequest,
  statementFrom,
} from './requests.ts';
import { type Integers, responseIn, resultIn, resultsIn } from './result-set.ts';
import { claimConcurrentRun } from './retrying.ts';
import { OpenTransaction } from './transaction.ts';

export interface ClientOptions extends ConnectionOptions {
  /** How integers are returned. `number` by default. */
  readonly intMode?: IntMode | undefined;
}

const optionNames: readonly string[] = [
  'urls',
  'token',
  'ca',
  'cert',
  'key',
  'timeoutMs',
  'concurrency',
  'keepForeignKeysPragma',
  'onEvent',
  'intMode',
] satisfies (keyof ClientOptions)[];

/**
 * Returns a client with the interface of `@libsql/client`, which Drizzle, Kysely and Prisma accept.
 * Nothing is sent before the first call, and an idle client does not keep Node.js running.
 *
 * A statement or batch is applied once, even if a node fails. A call that does not succeed throws
 * a LibsqlError. Besides SQLite's codes, it may have:
 *
 * - `TRANSACTION_CLOSED`, `TRANSACTION_TIMEOUT`: nothing of it was committed. Run it again.
 * - `TRANSACTION_COMMITTED`: the call came after `commit()`, and has not run.
 * - `TRANSACTION_TOO_LARGE`: nothing of it was committed, and it would fail again. Split it.
 * - `SQLITE_BUSY`, `UNREACHABLE`, `TLS_FAILED`: the call has changed nothing.
 * - `RESULT_LOST`: the write was applied, but its result was too long to keep for a repeat.
 * - `OUTCOME_UNKNOWN`: the write may have been committed, or may still be. Send it again only if
 *   a unique key or a condition prevents a second effect.
 *
 * @example
 * const urls = ['https://db1:4001', 'https://db2:4001', 'https://db3:4001'];
 * const db = createClient({ urls, token: process.env.DATABASE_TOKEN, ca: 'ca.crt' });
 *
 * @throws TypeError with the code `OPTION_INVALID`
 */
export const createClient = (options: ClientOptions): Client => new ClusterClient({ ...options });

class ClusterClient implements Client {
  readonly protocol = 'http';
  readonly #options: ClientOptions;
  readonly #intMode: IntMode;
  #dispatcher: Dispatcher;

  constructor(options: ClientOptions) {
    // A misspelt option would silently leave its default. libSQL's has `url` and `authToken`.
    const unknown = Object.keys(options).find((name) => !optionNames.includes(name));
    if (unknown !== undefined)
      throw invalidOption(`"${unknown}" is no option; there are ${optionNames.join(', ')}`);
    const { intMode = 'number' } = options;
    if (!['number', 'bigint', 'string'].includes(intMode))
      throw invalidOption('"intMode" must be "number", "bigint" or "string"');
    this.#options = options;
    this.#intMode = intMode;
    this.#dispatcher = new Dispatcher(options);
  }

  get closed(): boolean {
    return this.#dispatcher.isClosed;
  }

  async execute(given: InStatement, args?: InArgs): Promise<ResultSet> {
    const statement = statementFrom(given, args);
    const onlyReads = isQuery(statement.sql);
    const outcome = await this.#run(onlyReads, executeRequest(statement));
    return resultIn(outcome, this.#integersOf(onlyReads));
  }

  batch(given: readonly BatchStatement[], mode: TransactionMode = 'deferred') {
    // A batch never pauses, so it gains nothing from being concurrent.
    return this.#batch(given, mode === 'concurrent' ? 'write' : mode, false);
  }

  migrate(given: readonly BatchStatement[]) {
    return this.#batch(given, 'write', true);
  }

  async executeMultiple(script: string): Promise<void> {
    responseIn(await this.#run(false, scriptRequest(script)));
  }

  async transaction(mode: TransactionMode = 'write'): Promise<Transaction> {
    if (this.closed) throw new LibsqlError(clientClosed);
    const begin = beginOf(mode);
    const run = mode === 'read' ? undefined : claimConcurrentRun();
    return new OpenTransaction(this.#dispatcher, run?.begin ?? begin, this.#intMode, run);
  }

  async sync(): Promise<never> {
    const message = 'Stockade has no embedded replicas';
    throw new LibsqlError({ code: 'SYNC_NOT_SUPPORTED', message });
  }

  close(): void {
    this.#dispatcher.close();
  }

  reconnect(): void {
    this.close();
    this.#dispatcher = new Dispatcher(this.#options);
  }

  async #batch(
    given: readonly BatchStatement[],
    mode: TransactionMode,
    disablesForeignKeys: boolean,
  ): Promise<ResultSet[]> {
    const statements = Array.from(given, (one) => statementFrom(one));
    const frame = { begin: beginOf(mode), commits: true, disablesForeignKeys };
    const requests = batchRequests(statements, frame);
    const onlyReads = statements.every(({ sql }) => isQuery(sql));
    const outcome = await this.#run(onlyReads && mode !== 'write', requests.json);
    return resultsIn(outcome, requests, this.#integersOf(onlyReads));
  }

  /** A write is committed by now. An error would deny that, and its rows cannot be read again. */
  #integersOf(onlyReads: boolean): Integers {
    return onlyReads || this.#intMode !== 'number' ? this.#intMode : 'exact';
  }

  #run(onlyReads: boolean, requests: string): Promise<Outcome> {
    if (this.closed) throw new LibsqlError(clientClosed);
    return this.#dispatcher.run(pipelineOf(onlyReads ? 'read' : 'write', requests));
  }
}
