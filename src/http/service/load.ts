// Loads a database file or SQL text, on whichever node received it. Short text becomes one ordinary
// write. Everything else becomes a database file, which is replicated in chunks and then replaces
// the database. See docs/internals/formats/load.md.

import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { CodedError, type ErrorCode } from '#errors.ts';
import type { Backend } from '#http/backend.ts';
import { type ErrorResponse, errorResponse } from '#http/error-response.ts';
import { loadRetryMs, loadRetryMsMax, loadStepDeadlineMs, socketIdleMsMin } from '#http/limits.ts';
import { loadBytesPerMsMin, requestTimeoutMs } from '#limits.ts';
import type { LoadableFile, LoadJob, ProposeReply } from '#protocol/backend.ts';
import {
  decodeLoadStep,
  encodeLoadStep,
  type LoadStep,
  loadChunkBytesMax,
  loadExpiryMs,
  loadIdBytes,
} from '#protocol/load-step.ts';
import { renderBits } from '#protocol/outcome.ts';
import { type DataDone, type DataReply, type DataRequest, resultsReply } from './data-request.ts';
import { tryDecodeOutcome } from './write-runner.ts';

/** The client of a load, for the leader's permission check and the audit log. */
export type LoadClient = Pick<DataRequest, 'user' | 'requestId' | 'clientAddress'>;

export interface LoadOptions {
  readonly client: LoadClient;
  /** SQL text replaces the database, as a file does, instead of adding to it. */
  readonly replace: boolean;
  readonly timings: boolean;
  /** How long to wait for another load on this node. */
  readonly timeoutMs: number;
}

interface ReplicationServices {
  readonly data: { run(request: DataRequest, done: DataDone): void };
  readonly nowMs: () => number;
}

interface LoadServices extends ReplicationServices {
  readonly backend: Pick<Backend, 'openLoad' | 'whenApplied'>;
}

export type LoadResults = Extract<DataReply, { kind: 'results' }>;

/**
 * Loads the body of a request.
 *
 * @throws CodedError; nothing was changed unless its `applied` says otherwise
 */
export const load = async (
  services: LoadServices,
  message: IncomingMessage,
  options: LoadOptions,
): Promise<LoadResults> => {
  const { socket } = message;
  const job = await openJob(services, options.timeoutMs);
  try {
    const plan = await job.receive(readBody(message), options.replace);
    if (plan.kind === 'request') {
      await job.release();
      return await runText(services, plan.text, options);
    }
    const replication = new LoadReplication(services, options.client);
    const file =
      plan.kind === 'extend'
        ? await replication.withWriteLock(async (index) => {
            await waitForApplied(services, index);
            return job.build();
          })
        : await job.build();
    return { ...(await replication.send(file)), json: Buffer.from(file.result) };
  } finally {
    // A client that has read the response can start the next load at once.
    await job.release();
    socket.setTimeout(socketIdleMsMin);
  }
};

const waitBeforeRetry = (): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, loadRetryMs));

const openJob = async ({ backend, nowMs }: LoadServices, waitMs: number): Promise<LoadJob> => {
  const untilMs = nowMs() + Math.min(waitMs, requestTimeoutMs / 2);
  for (;;) {
    try {
      return await backend.openLoad();
    } catch (error) {
      const isBusy = error instanceof CodedError && error.code === 'queue_full';
      if (!isBusy || nowMs() >= untilMs) throw error;
      await waitBeforeRetry();
    }
  }
};

async function* readBody(message: IncomingMessage): AsyncGenerator<Buffer> {
  const { socket } = message;
  const truncated = (cause?: unknown): CodedError =>
    new CodedError('bad_request', 'The request body is incomplete', { applied: 'no', cause });
  try {
    // The connection must outlive an error, so that the response can be sent.
    for await (const chunk of message.iterator({ destroyOnReturn: false })) yield chunk as Buffer;
  } catch (error) {
    throw truncated(error);
  }
  if (!message.complete) throw truncated();
  // The connection is silent from here on. Each remaining phase has its own deadline.
  socket.setTimeout(0);
}

const waitForApplied = ({ backend }: LoadServices, index: number): Promise<void> =>
  new Promise((resolve, reject) => {
    backend.whenApplied(index, loadStepDeadlineMs, (applied) => {
      const message = 'This node is behind the leader; send the load to the leader';
      if (applied) resolve();
      else reject(new CodedError('not_ready', message, { applied: 'no' }));
    });
  });

const runText = async (
  services: LoadServices,
  text: string,
  { client, timings }: LoadOptions,
): Promise<LoadResults> => {
  const reply = await sendToLeader(services, client, {
    kind: 'load',
    texts: [text],
    statements: [{ text: 0, positional: [], named: [] }],
    render: renderBits.wanted | (timings ? renderBits.timings : 0),
  });
  if (!(reply instanceof CodedError)) {
    // The text is known to be complete. If a statement failed, that says why COMMIT was not
    // reached.
    const hasFailed = Buffer.from(reply.json.subarray(0, 9)).toString() === '{"error":';
    return hasFailed ? { ...reply, error: '' } : reply;
  }
  if (reply.code !== 'result_lost') throw reply;
  throw new CodedError(
    'result_lost',
    'The text was run, but whether a statement failed is not known',
    {
      hint: 'Check the data before you load it again.',
      applied: 'unknown',
    },
  );
};

const sendToLeader = async (
  { data }: ReplicationServices,
  client: LoadClient,
  content: Pick<DataRequest, 'kind' | 'texts' | 'statements' | 'render'>,
): Promise<LoadResults | CodedError> => {
  const request: DataRequest = {
    ...client,
    ...content,
    // The auth file allows no table rules together with the permission `load`.
    tables: undefined,
    idempotencyKey: '',
    transaction: false,
    level: 'weak',
    freshnessMs: 0,
    freshnessStrict: false,
    linearizableTimeoutMs: loadStepDeadlineMs,
    timeoutMs: loadStepDeadlineMs,
    dbTimeoutMs: undefined,
    redirect: false,
    forwarded: false,
  };
  const reply = await new Promise<DataReply>((resolve) => data.run(request, resolve));
  switch (reply.kind) {
    case 'results':
      return reply;
    case 'error': {
      const { code, message, applied = 'no' } = reply.response;
      return new CodedError(code, message, { applied });
    }
    case 'relayed': {
      const body = JSON.parse(Buffer.from(reply.json).toString()) as ErrorResponse & {
        error: string;
      };
      return new CodedError(body.code, body.error, { applied: body.applied ?? 'unknown' });
    }
    case 'redirect':
      return new CodedError('not_leader', 'Another node is the leader', { applied: 'no' });
  }
};

/** Steps are idempotent, so they are retried after these. A load survives a change of leader. */
const transientErrors: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
  'queue_full',
  'not_ready',
  'result_lost',
  'timeout',
  'internal',
]);

/** Puts the steps of one load into the log. */
export class LoadReplication {
  readonly #services: ReplicationServices;
  readonly #client: LoadClient;
  readonly #header: Pick<LoadStep, 'load' | 'user' | 'requestId'>;

  constructor(services: ReplicationServices, client: LoadClient) {
    this.#services = services;
    this.#client = client;
    this.#header = {
      load: randomBytes(loadIdBytes),
      user: client.user,
      requestId: client.requestId,
    };
  }

  /**
   * Stops all other writes and runs `work` with the log index of the lock. If that succeeds, the
   * lock is held until the end of `send`.
   */
  withWriteLock<Value>(work: (index: number) => Promise<Value>): Promise<Value> {
    return this.#abandoningOnError(async () => {
      const lock: LoadStep = { ...this.#header, kind: 'lock' };
      const { raftIndex } = await this.#commitStep(lock);
      let renewal: Promise<unknown> = Promise.resolve();
      // If renewals fail, the replicas refuse the last step.
      const timer = setInterval(() => {
        renewal = this.#propose(lock).catch(() => undefined);
      }, loadExpiryMs / 6);
      try {
        return await work(raftIndex);
      } finally {
        clearInterval(timer);
        await renewal;
      }
    });
  }

  /**
   * Replicates a file and makes it the database.
   *
   * @throws CodedError; nothing was changed unless its `applied` says otherwise
   */
  send(file: LoadableFile): Promise<LoadResults> {
    const { bytes, digest, baseIndex } = file;
    return this.#abandoningOnError(async () => {
      for (let at = 0; at < bytes; at += loadChunkBytesMax) {
        const data = await file.read(at, Math.min(loadChunkBytesMax, bytes - at));
        await this.#commitStep({ ...this.#header, kind: 'chunk', bytes: at, data });
      }
      return this.#commitStep({ ...this.#header, kind: 'database', bytes, digest, baseIndex });
    });
  }

  async #abandoningOnError<Value>(work: () => Promise<Value>): Promise<Value> {
    try {
      return await work();
    } catch (error) {
      // If this is lost too, the lock expires and the next load removes the chunks.
      const abandon: LoadStep = { ...this.#header, kind: 'abandon' };
      const reply = await this.#propose(abandon);
      if (reply instanceof CodedError) void this.#commitStep(abandon).catch(() => undefined);
      throw error;
    }
  }

  async #commitStep(step: LoadStep): Promise<LoadResults> {
    const { nowMs } = this.#services;
    const isLast = step.kind === 'database';
    const untilMs = nowMs() + loadRetryMsMax + (isLast ? step.bytes / loadBytesPerMsMin : 0);
    for (let isRetry = false; ; isRetry = true) {
      const reply = await this.#propose(step);
      if (!(reply instanceof CodedError)) {
        if (reply.error === '') return reply;
        throw refusalOf(reply.error, isLast && isRetry);
      }
      if (!transientErrors.has(reply.code) || nowMs() >= untilMs) {
        throw new CodedError(reply.code, reply.message, { applied: isLast ? 'unknown' : 'no' });
      }
      await waitBeforeRetry();
    }
  }

  #propose(step: LoadStep): Promise<LoadResults | CodedError> {
    return sendToLeader(this.#services, this.#client, {
      kind: 'load-step',
      texts: [''],
      statements: [{ text: 0, positional: [encodeLoadStep(step)], named: [] }],
      render: 0,
    });
  }
}

/** The error for a step that every replica refused. */
const refusalOf = (reason: string, mayHaveFinished: boolean): CodedError => {
  if (reason.startsWith('the database file is refused')) {
    return new CodedError('bad_request', reason, { applied: 'no' });
  }
  if (!mayHaveFinished) return new CodedError('queue_full', reason, { applied: 'no' });
  // Replicas remember only the latest load, and this one may have been the one before.
  const message = 'The response to the last step of the load was lost; check the database';
  return new CodedError('result_lost', message, { applied: 'unknown' });
};

const dataReplyOf = (reply: ProposeReply): DataReply => {
  if (reply.kind === 'refused') {
    return { kind: 'error', response: errorResponse(reply.code, reply.message, reply.applied) };
  }
  const outcome = tryDecodeOutcome(reply.outcome);
  if (outcome?.kind !== 'results') {
    const message = 'The load step was applied, but its result cannot be read';
    return { kind: 'error', response: errorResponse('result_lost', message, 'yes') };
  }
  const { json, error } = outcome;
  return resultsReply(json, reply.index, error);
};

/** Proposes one step of a load on the leader, for this node or for the one that forwarded it. */
export const proposeLoadStep = (
  backend: Pick<Backend, 'propose'>,
  request: DataRequest,
): Promise<DataReply> => {
  const step = decodeStep(request);
  if (step === undefined) {
    const message = 'this step of a load cannot be read';
    const response = errorResponse('bad_request', message, 'no');
    return Promise.resolve({ kind: 'error', response });
  }
  const proposal = {
    command: encodeLoadStep(step),
    render: renderBits.wanted,
    user: request.user,
    requestId: request.requestId,
    long: true,
    frees: false,
    deadlineMs: loadStepDeadlineMs,
  };
  return new Promise((resolve) =>
    backend.propose(proposal, (reply) => resolve(dataReplyOf(reply))),
  );
};

const decodeStep = (request: DataRequest): LoadStep | undefined => {
  const bytes = request.statements[0]?.positional[0];
  if (!(bytes instanceof Uint8Array)) return undefined;
  try {
    const step = decodeLoadStep(bytes);
    return step.user !== request.user ? undefined : step;
  } catch (error) {
    if (error instanceof CodedError) return undefined;
    throw error;
  }
};
