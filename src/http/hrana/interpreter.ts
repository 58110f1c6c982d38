// Runs the requests of one pipeline or cursor on a stream, and renders their responses.
//
// Nothing here waits unless it has to: for the data service, for its turn, or for the transport to
// take a piece of a large response (response-body.ts). closing.ts explains `closesNext`.

import { unreachable } from '#base/invariant.ts';
import { type Awaitable, andThen, inOrder } from '#base/io/awaitable.ts';
import { bulkStepTarget } from '#protocol/bulk-step.ts';
import { type ClassifiedSql, noOperation } from '#service/sql-text.ts';
import { resultLostCode } from '#service/writes.ts';
import { type BoundStep, holds, type Plan, planOf, type StepOutcome, sqlOf } from './batch-plan.ts';
import { Binder, onlyStatementOf } from './binder.ts';
import { closesNextIn, refuseAtClose } from './closing.ts';
import type { DataClient } from './data-client.ts';
import { afterCommit } from './failures.ts';
import { refuseIgnoredKeysOff } from './keys-pragma.ts';
import {
  type BatchStep,
  Failure,
  type HranaStatement,
  type SqlSource,
  type StreamRequest,
} from './messages.ts';
import { type Body, BodyWriter, Handover } from './response-body.ts';
import {
  BatchResult,
  emptyOutput,
  interruptedResultEnd,
  isLast,
  type Output,
  type OutputSink,
  renderEntries,
  renderResult,
} from './results.ts';
import type { PendingStep } from './saved-stream.ts';
import { withScriptJoined, withWritesJoined } from './script-joining.ts';
import type { Stream } from './stream.ts';

/** What a transport puts around the response to a request. */
export interface Envelope {
  /** The first members of the message, each with a trailing comma. */
  readonly members: string;
  /** The `type` of the message after a success, and after a failure. */
  readonly ok: string;
  readonly error: string;
}

const pipelineEnvelope: Envelope = { members: '', ok: 'ok', error: 'error' };

/** Takes the fields of a response that follow `type`, in pieces. Each has a leading comma. */
type FieldSink = (json: string) => Awaitable<void>;

/** Takes the outputs of a batch. Skipped steps have none. */
type StepSink = (step: number, output: Output) => Awaitable<unknown>;

/** A failure, or undefined. A request that fails has failed, whatever it wrote before. */
type Ending = Awaitable<Failure | undefined>;

/**
 * Serves one HTTP request, or one request on a WebSocket. Limits on SQL apply to all of that.
 * Errors of statements become part of the response. Methods throw only what `Stream` does.
 */
export class Interpreter {
  readonly #stream: Stream;
  readonly #client: DataClient;
  readonly #binder: Binder;
  /** Shrinks when bulk steps stop early, because their remaining statements are sent in vain. */
  #bulkLengthMax: number = bulkStepTarget.statements;
  #cursorSteps: readonly BoundStep[] = [];
  /** How many of `#cursorSteps` have yielded an entry or were skipped. */
  #begunSteps = 0;

  constructor(stream: Stream, client: DataClient) {
    this.#stream = stream;
    this.#client = client;
    this.#binder = new Binder(stream, client);
  }

  /** The body of a pipeline's response. `tail` gives the members after `results`, once all ran. */
  runPipeline(requests: readonly StreamRequest[], tail: () => Awaitable<string>): Awaitable<Body> {
    const closesNext = closesNextIn(requests);
    const body = new BodyWriter();
    body.text = '{"results":[';
    const running = inOrder(requests, (request, at) => {
      if (at > 0) body.text += ',';
      // The turn is usually over after a write, and is not worth waiting for only to close.
      const isFinalClose = request.type === 'close' && at + 1 === requests.length;
      const end = andThen(isFinalClose ? undefined : this.#client.maybeYield(), () =>
        this.#respond(body, request, pipelineEnvelope, closesNext(at)),
      );
      return andThen(end, (text) => body.write(text));
    });
    return body.bodyAfter(andThen(running, () => andThen(tail(), (members) => `],${members}}`)));
  }

  /** The message that answers one request of a WebSocket. */
  runRequest(request: StreamRequest, envelope: Envelope, closesNext: boolean): Awaitable<Body> {
    const body = new BodyWriter();
    const respond = () => this.#respond(body, request, envelope, closesNext);
    return body.bodyAfter(andThen(this.#client.maybeYield(), respond));
  }

  /** The body of version 1, which has no place for a failure. `end` must throw if it gets one. */
  runAlone(
    request: StreamRequest,
    end: (failure: Failure | undefined) => Awaitable<unknown>,
  ): Awaitable<Body> {
    const body = new BodyWriter();
    let hasBegun = false;
    const ending = this.#run(request, true, (json) => {
      // No `type` precedes the fields here, so a brace replaces the comma before the first.
      const text = hasBegun ? json : `{${json.slice(1)}`;
      hasBegun = true;
      return body.write(text);
    });
    return body.bodyAfter(andThen(andThen(ending, end), () => '}'));
  }

  /** Yields the entries of a cursor, as JSON, some at a time. */
  async *runCursor(batchSteps: readonly BatchStep[]): AsyncGenerator<readonly string[]> {
    const steps = await this.#client.inSlices(this.#binder.bindBatch(batchSteps, false));
    if (steps instanceof Failure) return yield [JSON.stringify({ type: 'error', error: steps })];
    this.#cursorSteps = steps;
    const entries = new Handover<readonly string[]>();
    const running = this.#runBatch(steps, async (step, output) => {
      this.#begunSteps = step + 1;
      await entries.give(await this.#client.inSlices(renderEntries(step, output)));
    });
    yield* entries.endWith(Promise.resolve(running));
  }

  /** The steps of the cursor that have not begun, from which `Stream.batonBefore` predicts. */
  get pendingSteps(): readonly PendingStep[] {
    return this.#cursorSteps.slice(this.#begunSteps).map((step) => ({
      sql: sqlOf(step) ?? noOperation,
      isConditional: step.condition !== undefined,
    }));
  }

  /**
   * Runs a request, writes its JSON message, and returns the end of that. The `type` comes last, so
   * that a request can still fail after some of its rows were sent.
   */
  #respond(
    body: BodyWriter,
    request: StreamRequest,
    { members, ok, error }: Envelope,
    closesNext: boolean,
  ): Awaitable<string> {
    const head = `"response":{"type":"${request.type}"`;
    let hasBegun = false;
    const write: FieldSink = (json) => {
      const text = hasBegun ? json : head + json;
      hasBegun = true;
      return body.write(text);
    };
    body.text += `{${members}`;
    return andThen(this.#run(request, closesNext, write), (failure) => {
      if (failure === undefined) return `${hasBegun ? '' : head}},"type":"${ok}"}`;
      return `${hasBegun ? '},' : ''}"type":"${error}","error":${JSON.stringify(failure)}}`;
    });
  }

  #run(request: StreamRequest, closesNext: boolean, write: FieldSink): Ending {
    const stream = this.#stream;
    if (request.type === 'close') return andThen(stream.close(), succeeded);
    if (stream.closedError !== undefined) return stream.closedError;
    switch (request.type) {
      case 'execute':
        return this.#runExecute(request.statement, closesNext, write);
      case 'batch':
        return this.#runBatchRequest(request.steps, closesNext, write);
      case 'sequence':
        return this.#runSequence(request.sql, closesNext);
      case 'describe':
        return this.#describe(request.sql, write);
      case 'store_sql':
        return stream.connection.storeSql(request.id, request.sql);
      case 'close_sql':
        return void stream.connection.storedTexts.delete(request.id);
      case 'get_autocommit': {
        // Python's client keeps this value after a failed COMMIT has closed its stream. If it were
        // false, the client would omit its next BEGIN, and each write would commit by itself.
        const isAutocommit = stream.noteAutocommit() || (closesNext && stream.isAborted);
        return andThen(write(`,"is_autocommit":${isAutocommit}`), succeeded);
      }
      default:
        return unreachable(request);
    }
  }

  #runExecute(source: HranaStatement, closesNext: boolean, write: FieldSink): Ending {
    return andThen(this.#client.inSlices(this.#binder.bind(source)), (statement) => {
      if (statement instanceof Failure) return statement;
      let failure = this.#refuse([statement.sql], closesNext);
      if (failure !== undefined) return failure;
      let hasBegun = false;
      const take: OutputSink = (output) => {
        if (output instanceof Failure) {
          failure = output;
          return hasBegun ? write(interruptedResultEnd) : undefined;
        }
        const json = hasBegun ? renderResult(output) : `,"result":${renderResult(output)}`;
        hasBegun = true;
        return write(json);
      };
      const sink = source.wantRows ? take : this.#withoutRows(take);
      return andThen(this.#stream.execute(statement, sink), () => failure);
    });
  }

  /** Refuses statements that would seem to succeed without having their effect. */
  #refuse(statements: readonly ClassifiedSql[], closesNext: boolean): Failure | undefined {
    const ignored = refuseIgnoredKeysOff(this.#stream, statements);
    if (ignored !== undefined || !closesNext) return ignored;
    return refuseAtClose(this.#stream, this.#client, statements);
  }

  #runBatchRequest(batch: readonly BatchStep[], closesNext: boolean, write: FieldSink): Ending {
    return andThen(this.#client.inSlices(this.#binder.bindBatch(batch, closesNext)), (steps) => {
      if (steps instanceof Failure) return steps;
      const result = new BatchResult(steps.length);
      const running = andThen(write(',"result":{"step_results":['), () =>
        this.#runBatch(steps, (step, output) => write(result.add(step, output))),
      );
      return andThen(running, () => andThen(write(result.end()), () => result.interruption));
    });
  }

  /**
   * Runs the steps whose conditions hold. One call can run several, so the number of outcomes
   * serves as the index of the current step.
   */
  #runBatch(steps: readonly BoundStep[], sink: StepSink): Awaitable<unknown> {
    const outcomes: StepOutcome[] = [];
    const pause = () => (outcomes.length < steps.length ? this.#client.maybeYield() : undefined);
    let hasCommitted = false;
    const keep: OutputSink = (output) => {
      const step = outcomes.length;
      if (!isLast(output)) return sink(step, output);
      const hasFailed = output instanceof Failure;
      outcomes.push(hasFailed ? 'error' : 'ok');
      hasCommitted ||= !hasFailed && sqlOf(steps[step])?.kind === 'commit';
      // A client reports the error of a chain of steps as that of its whole call.
      const endsChain = hasFailed && hasCommitted && steps[step]?.condition !== undefined;
      return andThen(sink(step, endsChain ? afterCommit(output) : output), pause);
    };
    const drop = this.#withoutRows(keep);
    const take: OutputSink = (output) =>
      steps[outcomes.length]?.wantRows === false ? drop(output) : keep(output);
    return inOrder(steps, ({ condition, statement }, first) => {
      if (first < outcomes.length) return undefined;
      if (condition !== undefined && !holds(condition, outcomes, this.#stream)) {
        outcomes.push('skipped');
        return pause();
      }
      const plan = planOf(statement, steps, first, this.#stream, this.#bulkLengthMax);
      const running = this.#runPlan(plan, take);
      if (plan.kind !== 'transaction') return running;
      // The transaction ran as one request, which has undone itself if it failed. Its ROLLBACK step
      // would find nothing to roll back, so it gets the result that the client expects instead.
      return andThen(running, () => {
        const hasPassedBegin = outcomes.length > first + 1;
        const isRolledBack = hasPassedBegin && outcomes.at(-1) === 'error';
        while (outcomes.length < plan.rollbackStep) outcomes.push('skipped');
        return isRolledBack ? keep(emptyOutput) : outcomes.push('skipped');
      });
    });
  }

  #runPlan(plan: Plan, sink: OutputSink): Awaitable<unknown> {
    const stream = this.#stream;
    switch (plan.kind) {
      case 'single':
        if (plan.statement instanceof Failure) return sink(plan.statement);
        return stream.execute(plan.statement, sink);
      case 'begin':
        return andThen(stream.beginWith(plan.begin, plan.next), (outputs) =>
          inOrder(outputs, sink),
        );
      case 'transaction':
        if (plan.statements instanceof Failure) return sink(plan.statements);
        return stream.executeAtomically(plan.statements, plan.readOnly, sink);
      case 'bulk':
        return stream.executeInBulk(plan.statements).then((outputs) => {
          const hasStopped = outputs.length < plan.statements.length;
          const length = hasStopped ? outputs.length : this.#bulkLengthMax;
          this.#bulkLengthMax = Math.min(2 * length, bulkStepTarget.statements);
          return inOrder(outputs, sink);
        });
      default:
        return unreachable(plan);
    }
  }

  /**
   * For statements with `want_rows: false`. All parts of such a result become one, with the columns
   * of the first and the counts of the last.
   */
  #withoutRows(sink: OutputSink): OutputSink {
    let cols: string | undefined;
    return (output) => {
      if (output instanceof Failure) return sink(output);
      this.#client.release(output.rows.length);
      cols = output.cols ?? cols;
      return isLast(output) ? sink({ cols, rows: '', counts: output.counts }) : undefined;
    };
  }

  async #describe(source: SqlSource, write: FieldSink): Promise<Failure | undefined> {
    const sql = onlyStatementOf(await this.#client.inSlices(this.#binder.parse(source)));
    if (sql instanceof Failure) return sql;
    const parameters = await this.#client.inSlices(this.#binder.parametersOf(sql));
    const result = await this.#stream.describe(sql, parameters);
    return result instanceof Failure ? result : andThen(write(`,"result":${result}`), succeeded);
  }

  /** Runs a script and discards its rows. It stops at the first error, like sqlite3_exec(). */
  async #runSequence(source: SqlSource, closesNext: boolean): Promise<Failure | undefined> {
    const statements = await this.#client.inSlices(this.#binder.parse(source));
    if (statements instanceof Failure) return statements;
    let failure = this.#refuse(statements, closesNext);
    if (failure !== undefined) return failure;
    const isSelfContained = closesNext && this.#stream.isAutocommit;
    const script = isSelfContained ? withScriptJoined(statements) : undefined;
    const discard: OutputSink = (output) => {
      if (!(output instanceof Failure)) this.#client.release(renderResult(output).length);
      else if (output.code !== resultLostCode) failure = output;
    };
    let hasCommitted = false;
    for (const sql of script ?? withWritesJoined(statements)) {
      await this.#client.maybeYield();
      const { isAutocommit, holdsWriter } = this.#stream;
      await this.#stream.execute({ sql, args: [] }, discard);
      if (failure !== undefined) return hasCommitted ? afterCommit(failure) : failure;
      hasCommitted ||= sql.kind === 'commit' ? holdsWriter : sql.kind === 'write' && isAutocommit;
    }
    return undefined;
  }
}

const succeeded = (): undefined => undefined;
