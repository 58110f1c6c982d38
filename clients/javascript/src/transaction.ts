// An open transaction of `createClient`.
//
// A step is sent only when the one before has its results. After one without results no COMMIT is
// ever sent, because a repeat of that would commit whatever is open.

import { type CallError, transactionClosed } from '../../../src/base/repeat-rule.ts';
import type {
  BatchStatement,
  InArgs,
  InStatement,
  IntMode,
  ResultSet,
  Transaction,
} from './api.ts';
import type { Outcome } from './call.ts';
import type { Dispatcher } from './dispatcher.ts';
import { clientClosed } from './errors.ts';
import {
  closingPipeline,
  conflictIn,
  errorsOf,
  kindOf,
  pipelineOf,
  rolledBack,
} from './pipeline.ts';
import {
  type BatchRequests,
  batchRequests,
  beginOf,
  executeRequest,
  type Statement,
  scriptRequest,
  statementFrom,
} from './requests.ts';
import { responseIn, resultIn, resultsIn } from './result-set.ts';
import { conflictOfRun, noteWrite, type Run } from './retrying.ts';

const ended: CallError = { code: 'TRANSACTION_CLOSED', message: 'The transaction is closed' };
const committed: CallError = {
  code: 'TRANSACTION_COMMITTED',
  message: 'The transaction was committed before this call, which has not run',
};
const commitRequest = executeRequest({ sql: 'COMMIT', args: '' });

export class OpenTransaction implements Transaction {
  readonly #dispatcher: Dispatcher;
  readonly #intMode: IntMode;
  /** That of `concurrently`, if it has made the transaction concurrent. */
  readonly #run: Run | undefined;
  /** The BEGIN, until a call has taken it along. */
  #begin: string | undefined;
  /** Settles when all calls so far have ended. Never rejects. */
  #queue: Promise<unknown> = Promise.resolve();
  #baton: string | undefined;
  /** Why nothing more can run. */
  #failure: CallError | undefined;
  /** Set by the first commit or rollback. Resolves to the error for any later call. */
  #afterEnd: Promise<CallError> | undefined;

  constructor(dispatcher: Dispatcher, begin: string, intMode: IntMode, run: Run | undefined) {
    this.#run = run;
    this.#dispatcher = dispatcher;
    this.#begin = begin;
    this.#intMode = intMode;
  }

  get closed(): boolean {
    return this.#afterEnd !== undefined || this.#failure !== undefined || this.#dispatcher.isClosed;
  }

  async execute(given: InStatement, args?: InArgs): Promise<ResultSet> {
    const statement = statementFrom(given, args);
    if (this.#begin === undefined)
      return resultIn(await this.#step(executeRequest(statement)), this.#intMode);
    const [result] = await this.#batch([statement], false);
    return result as ResultSet;
  }

  async batch(given: readonly BatchStatement[]): Promise<ResultSet[]> {
    return this.#batch(
      Array.from(given, (one) => statementFrom(one)),
      true,
    );
  }

  async executeMultiple(script: string): Promise<void> {
    const request = scriptRequest(script);
    // A script has no condition, so it cannot go with BEGIN.
    const beginning = this.#begin === undefined ? undefined : this.#batch([], false);
    const [, outcome] = await Promise.all([beginning, this.#step(request)]);
    responseIn(outcome);
  }

  async commit(): Promise<void> {
    // `retrying` must know of the commit while that still waits for earlier steps.
    responseIn(await noteWrite(this.#end(true)));
  }

  async rollback(): Promise<void> {
    await this.#end(false);
  }

  close(): void {
    void this.#end(false);
  }

  async #batch(statements: readonly Statement[], namesStatement: boolean): Promise<ResultSet[]> {
    const begin = this.#begin;
    const requests = batchRequests(statements, { begin });
    this.#begin = undefined;
    const outcome = await (begin === undefined
      ? this.#step(requests.json)
      : this.#inTurn(() => this.#open(begin, statements, requests)));
    return resultsIn(outcome, requests, this.#intMode, namesStatement);
  }

  /** Sends the first batch. Its results have the same places with any BEGIN. */
  async #open(
    begin: string,
    statements: readonly Statement[],
    { json, position }: BatchRequests,
  ): Promise<Outcome> {
    const isConcurrent = begin.startsWith(beginOf('concurrent'));
    if (!isConcurrent || !this.#dispatcher.lacksConcurrent) {
      const outcome = await this.#send(json, begin);
      const result = 'results' in outcome ? outcome.results[position] : undefined;
      const [error] = result === undefined ? [] : errorsOf(result);
      if (!isConcurrent || error?.code !== 'SQLITE_ERROR') {
        // After such an error, later statements would run outside a transaction.
        if (error) this.#failure ??= transactionClosed(error);
        return outcome;
      }
      this.#dispatcher.noteConcurrentRefused(this.#baton ?? '');
      this.#baton = undefined;
    }
    // An ordinary transaction keeps every promise of a concurrent one.
    const ordinary = beginOf('write');
    return this.#open(ordinary, statements, batchRequests(statements, { begin: ordinary }));
  }

  #step(requests: string): Promise<Outcome> {
    return this.#inTurn(() => this.#send(requests));
  }

  /** @param begin the BEGIN among the requests */
  async #send(requests: string, begin?: string): Promise<Outcome> {
    if (this.#dispatcher.isClosed) return clientClosed;
    if (this.#failure !== undefined) return this.#failure;
    const pipeline =
      begin === undefined
        ? pipelineOf('step', requests, this.#baton)
        : { ...pipelineOf('begin', requests), kind: kindOf(begin) };
    const outcome = await this.#dispatcher.run(pipeline).catch((error: unknown) => {
      // The token function has thrown, so there is no transaction.
      this.#failure = ended;
      throw error;
    });
    if ('results' in outcome) this.#baton = outcome.baton ?? undefined;
    else this.#failure = transactionClosed(outcome);
    this.#noteConflict(outcome);
    if (this.#dispatcher.isClosed) await this.#rollBack();
    return outcome;
  }

  /** Each later call fails in the same way, so an application that catches one cannot commit. */
  #noteConflict(outcome: Outcome): void {
    const conflict = 'results' in outcome ? conflictIn(outcome) : undefined;
    if (conflict === undefined) return;
    this.#failure = conflict;
    if (this.#run !== undefined) this.#run.conflict = conflict;
  }

  #end(commits: boolean): Promise<Outcome> {
    const outcome = this.#inTurn(async () => {
      if (this.#dispatcher.isClosed) return clientClosed;
      const [baton, failure] = [this.#baton, this.#failure ?? conflictOfRun()];
      if (commits && baton !== undefined && failure === undefined) {
        const result = await this.#dispatcher.run(pipelineOf('commit', commitRequest, baton));
        this.#noteConflict(result);
        return result;
      }
      await this.#rollBack();
      // Without a statement there is nothing to commit.
      return failure ?? rolledBack;
    });
    this.#afterEnd ??= commits
      ? outcome.then(errorAfterCommit, () => ended)
      : Promise.resolve(ended);
    return outcome;
  }

  async #rollBack(): Promise<void> {
    const baton = this.#baton;
    this.#baton = undefined;
    // It may have to ask the token function, whose error would hide why it was rolled back.
    if (baton !== undefined)
      await this.#dispatcher.run(closingPipeline(baton)).catch(() => undefined);
  }

  #inTurn(work: () => Promise<Outcome>): Promise<Outcome> {
    if (this.#afterEnd !== undefined) return this.#afterEnd;
    const outcome = this.#queue.then(work);
    this.#queue = outcome.catch(() => undefined);
    return outcome;
  }
}

/** `TRANSACTION_CLOSED` asks for the transaction to be run again, so it must not have committed. */
const errorAfterCommit = (outcome: Outcome): CallError => {
  const error = 'results' in outcome ? outcome.results[0]?.error : outcome;
  if (error === undefined) return committed;
  return error.code === 'OUTCOME_UNKNOWN' ? error : ended;
};
