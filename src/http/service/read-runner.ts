// Runs authorized reads, after waiting for whatever their consistency level requires.
import type { Auth } from '#auth/auth.ts';
import { type Backend, leaderSilentMs, type ReadReply } from '#http/backend.ts';
import { errorResponse, errorResponseFrom } from '#http/error-response.ts';
import { leadershipTransferMs } from '#limits.ts';
import type { SeenSchema } from '#protocol/authorization.ts';
import type { BackendRefusal, ReadIndexReply } from '#protocol/backend.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import {
  type DataReply,
  type DataRequest,
  failedReply,
  guardRequestCallback,
  type OnFault,
  resultsReply,
} from './data-request.ts';
import type { RunningRequests } from './running-requests.ts';

/** The configured limits of reads. */
export interface ReadLimits {
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly deadlineMs: number;
}

/** Receives the reply and, if the read ran, the schema that it saw. */
export type ReadDone = (reply: DataReply, schema?: SeenSchema) => void;

const confirmMsMin = 1000;

/** Runs reads on this node. */
export class ReadRunner {
  readonly #backend: Backend;
  readonly #limits: ReadLimits;
  readonly #auth: Pick<Auth, 'principal'>;
  readonly #onFault: OnFault;
  readonly #running: RunningRequests;

  constructor(
    backend: Backend,
    limits: ReadLimits,
    running: RunningRequests,
    onFault: OnFault,
    auth: Pick<Auth, 'principal'>,
  ) {
    this.#auth = auth;
    this.#running = running;
    this.#onFault = onFault;
    this.#backend = backend;
    this.#limits = limits;
  }

  /** Level `none`: reads local data, unless it is older than `freshness` allows. */
  runLocally(request: DataRequest, done: ReadDone): void {
    if (this.#isStale(request)) done(failedReply('stale read'));
    else this.#read(request, 0, done);
  }

  /** The other levels, on the leader. */
  runAsLeader(request: DataRequest, done: ReadDone): void {
    switch (request.level) {
      case 'strong':
      case 'linearizable':
        this.#confirmAndRead(request, request.level, done);
        return;
      case 'none':
      case 'weak':
      case 'auto':
        this.#readWeak(request, done);
    }
  }

  #readWeak(request: DataRequest, done: ReadDone): void {
    const backend = this.#backend;
    const { appliedIndex, inheritedIndex } = backend.view;
    if (leaderSilentMs(backend) > 0) this.#confirmAndRead(request, 'linearizable', done);
    else if (appliedIndex >= inheritedIndex) this.#read(request, 0, done);
    else if (this.#running.enter(request, 'waiting')) {
      // Read even on timeout: if a write is stuck, no other node has newer data.
      const onApplied = guardRequestCallback(this.#onFault, request, done, () =>
        this.#read(request, 0, done),
      );
      backend.whenApplied(inheritedIndex, leadershipTransferMs, onApplied);
    }
  }

  #isStale({ freshnessMs, freshnessStrict }: DataRequest): boolean {
    if (freshnessMs === 0) return false;
    const backend = this.#backend;
    if (leaderSilentMs(backend) > freshnessMs) return true;
    const { role, dataAgeMs } = backend.view;
    // As in rqlite, a leader satisfies any freshness bound, unless its writer is far behind.
    const boundMs = role === 'leader' ? Math.max(freshnessMs, backend.electionMs) : freshnessMs;
    return freshnessStrict && dataAgeMs + backend.viewAgeMs() > boundMs;
  }

  #confirmAndRead(request: DataRequest, level: 'strong' | 'linearizable', done: ReadDone): void {
    if (!this.#running.enter(request, 'waiting')) return;
    const deadlineMs = request.linearizableTimeoutMs;
    const wrap = <Reply>(callback: (reply: Reply) => void) =>
      guardRequestCallback(this.#onFault, request, done, callback);
    const onReadIndex = wrap((reply: ReadIndexReply) => {
      if (reply.kind === 'refused') {
        done(errorReply(reply));
        return;
      }
      const { index } = reply;
      const onApplied = wrap((applied: boolean) => {
        if (applied) this.#read(request, level === 'strong' ? index : 0, done);
        else done(failedReply(`index ${index}: timeout waiting for fsm`));
      });
      this.#backend.whenApplied(index, deadlineMs, onApplied);
    });
    // As in rqlite, the client's timeout is meant for applying. Confirming leadership gets a
    // minimum.
    this.#backend.readIndex(level, Math.max(deadlineMs, confirmMsMin), onReadIndex);
  }

  #read(request: DataRequest, raftIndex: number, done: ReadDone): void {
    if (!this.#running.enter(request, 'reading')) return;
    if (this.#backend.view.quarantined) {
      done({ kind: 'error', response: errorResponse('replica_differs', replicaDiffersMessage) });
      return;
    }
    const { texts, statements, transaction, user, requestId, render } = request;
    const dbTimeoutMs =
      this.#auth.principal(user)?.readTimeoutMs(request.dbTimeoutMs) ?? request.dbTimeoutMs;
    const { rowsMax, bytesMax, deadlineMs } = this.#limits;
    let command: Buffer;
    try {
      command = encodeCommand({
        texts,
        statements,
        transaction,
        schemaIndex: 0,
        changesSchema: false,
        user,
        requestId,
      });
    } catch (error) {
      done({ kind: 'error', response: errorResponseFrom(error) });
      return;
    }
    this.#backend.read(
      {
        user,
        requestId,
        mayBeStale: request.level === 'none' && request.freshnessMs === 0,
        texts,
        command,
        render,
        rowsMax,
        bytesMax,
        deadlineMs: Math.min(dbTimeoutMs ?? deadlineMs, deadlineMs),
      },
      guardRequestCallback(this.#onFault, request, done, (reply) => {
        done(readReply(request, reply, raftIndex), reply.kind === 'rows' ? reply : undefined);
      }),
    );
  }
}

const replicaDiffersMessage =
  'This replica differs from the others; send the request to another node';

const errorReply = (refusal: BackendRefusal): DataReply => ({
  kind: 'error',
  response: errorResponse(refusal.code, refusal.message),
});

const readReply = (request: DataRequest, reply: ReadReply, raftIndex: number): DataReply => {
  if (reply.kind === 'rows') {
    const { json, error } = reply;
    return resultsReply(json, raftIndex, error);
  }
  const isRqlite = (request.render & renderBits.hrana) === 0;
  if (reply.code === 'timeout' && isRqlite)
    return resultsReply(renderTimeoutResults(request), raftIndex);
  return errorReply(reply);
};

/** The result after the reader was killed: rqlite's timeout error for every statement. */
const renderTimeoutResults = (request: DataRequest): Buffer => {
  const associative = (request.render & renderBits.associative) !== 0;
  const entry = associative ? '{"rows":[],"error":"query timeout"}' : '{"error":"query timeout"}';
  return Buffer.from(request.statements.map(() => entry).join(','));
};
