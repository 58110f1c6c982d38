// An open transaction of `createClient`.
//
// A step is sent only when the one before has its results. After one without results no COMMIT is
// ever sent, because a repeat of that would commit whatever is open.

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
import { type CallError, transactionClosed } from './failure.ts';
import { closingPipeline, pipelineOf, type Results, rolledBack } from './pipeline.ts';
import {
  type BatchRequests,
  batchRequests,
  executeRequest,
  type Statement,
  scriptRequest,
  statementFrom,
} from './requests.ts';
import { responseIn, resultIn, resultsIn } from './result-set.ts';
import { noteWrite } from './retrying.ts';

const ended: CallError = { code: 'TRANSACTION_CLOSED', message: 'The transaction is closed' };
const commitRequest = executeRequest({ sql: 'COMMIT', args: '' });

export class OpenTransaction implements Transaction {
  readonly #dispatcher: Dispatcher;
  readonly #intMode: IntMode;
  /** The BEGIN, until a call has taken it along. */
  #begin: string | undefined;
  /** Settles when all calls so far have ended. Never rejects. */
  #queue: Promise<unknown> = Promise.resolve();
  #baton: string | undefined;
  /** Why nothing more can run. */
  #failure: CallError | undefined;
  #isEnding = false;

  constructor(dispatcher: Dispatcher, begin: string, intMode: IntMode) {
    this.#dispatcher = dispatcher;
    this.#begin = begin;
    this.#intMode = intMode;
  }

  get closed(): boolean {
    return this.#isEnding || this.#failure !== undefined || this.#dispatcher.isClosed;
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
    const outcome = await this.#step(requests.json, begin === undefined ? undefined : requests);
    return resultsIn(outcome, requests, this.#intMode, namesStatement);
  }

  /** @param beginning the batch, if it has the BEGIN */
  #step(requests: string, beginning?: BatchRequests): Promise<Outcome> {
    return this.#inTurn(async () => {
      if (this.#dispatcher.isClosed) return clientClosed;
      if (this.#failure !== undefined) return this.#failure;
      const pipeline = pipelineOf(beginning ? 'begin' : 'step', requests, this.#baton);
      const outcome = await this.#dispatcher.run(pipeline).catch((error: unknown) => {
        // The token function has thrown, so there is no transaction.
        this.#failure = ended;
        throw error;
      });
      const error = 'results' in outcome ? beginning && errorOfBegin(outcome, beginning) : outcome;
      if ('results' in outcome) this.#baton = outcome.baton ?? undefined;
      this.#failure = error && transactionClosed(error);
      if (this.#dispatcher.isClosed) await this.#rollBack();
      return outcome;
    });
  }

  #end(commits: boolean): Promise<Outcome> {
    const outcome = this.#inTurn(async () => {
      if (this.#dispatcher.isClosed) return clientClosed;
      const [baton, failure] = [this.#baton, this.#failure];
      if (commits && baton !== undefined && failure === undefined)
        return this.#dispatcher.run(pipelineOf('commit', commitRequest, baton));
      await this.#rollBack();
      // Without a statement there is nothing to commit.
      return failure ?? rolledBack;
    });
    this.#isEnding = true;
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
    if (this.#isEnding) return Promise.resolve(ended);
    const outcome = this.#queue.then(work);
    this.#queue = outcome.catch(() => undefined);
    return outcome;
  }
}

/** After such an error, later statements would run outside a transaction. */
const errorOfBegin = ({ results }: Results, { position }: BatchRequests): CallError | undefined => {
  const { error, response } = results[position] ?? {};
  return error ?? response?.result?.step_errors?.[0] ?? undefined;
};
