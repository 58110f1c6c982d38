// Implements `Backend` in an API server, using the IPC channel to the node and the reader pool.

import { openBackup } from '#backup/backup-process.ts';
import { openLoad } from '#backup/load/load-process.ts';
import { CodedError } from '#errors.ts';
import type { Backend, ForwardedReply, NodeView } from '#http/backend.ts';
import { singleFlight } from '#io/single-flight.ts';
import { Deadlines } from '#io/timers.ts';
import type { CallResult, Channel } from '#ipc/channel.ts';
import { payloadBytesMax } from '#limits.ts';
import type { BackendRefusal, ProposeReply, ReadIndexReply } from '#protocol/backend.ts';
import {
  decodeForwardReply,
  encodeForwardRequest,
  type ForwardRequest,
} from '#protocol/forward.ts';
import { refused } from '#protocol/write-request.ts';
import { ReadGate } from '#replication/read-gate.ts';
import type { TransactionReply } from '#transactions/transactions.ts';
import type { ReaderPool } from '#workers/reader/reader-pool.ts';
import {
  type ApiServerStart,
  abandonQuery,
  acquirePermit,
  consistencyReport,
  forward,
  killQuery,
  listQueries,
  nodeMetrics,
  nodeStatus,
  type PermitKind,
  probeNodes,
  propose,
  readIndex,
  reapDisk,
  releasePermit,
  reloadAuthFile,
  removeMember,
  stepDown,
  takeSnapshot,
  transact,
  type ViewPush,
} from './node-rpc.ts';

/** A running node pushes its view every 20 ms. */
const nodeSilenceMs = 30_000;

const nodeLost: BackendRefusal = {
  kind: 'refused',
  code: 'not_ready',
  message: 'this API server has lost its node process',
  applied: 'unknown',
};

const timedOut = (applied: BackendRefusal['applied']): BackendRefusal => ({
  kind: 'refused',
  code: 'timeout',
  message:
    applied === 'no'
      ? 'the request timed out'
      : 'the request timed out; whether it is applied is not known',
  applied,
});

const captureDisabled: BackendRefusal = {
  kind: 'refused',
  code: 'changes_off',
  message: 'change capture is disabled on this node; set cdc.enabled and restart it',
  applied: 'no',
};

interface IndexWaiter {
  readonly index: number;
  readonly done: (applied: boolean) => void;
}

export class ApiServerBackend implements Backend {
  view: NodeView;
  readonly electionMs: number;
  readonly #channel: Channel;
  readonly #readers: ReaderPool;
  readonly #gate = new ReadGate();
  readonly #deadlines: Deadlines;
  readonly #nowMs: () => number;
  readonly #indexWaiters = new Set<IndexWaiter>();
  /** When the view was produced, by this process's clock. */
  #viewAtMs: number;
  readonly #directory: string;
  readonly #capturesChanges: boolean;

  constructor(
    {
      name,
      dataDirectory,
      capturesChanges,
      electionMs,
    }: Pick<ApiServerStart, 'name' | 'dataDirectory' | 'capturesChanges' | 'electionMs'>,
    channel: Channel,
    readers: ReaderPool,
    nowMs: () => number,
  ) {
    this.electionMs = electionMs;
    this.#directory = dataDirectory;
    this.#capturesChanges = capturesChanges;
    this.#channel = channel;
    this.#readers = readers;
    this.#nowMs = nowMs;
    this.#viewAtMs = nowMs();
    this.#deadlines = new Deadlines(nowMs);
    this.view = {
      name,
      role: 'follower',
      voter: false,
      term: 0,
      leader: undefined,
      commitIndex: 0,
      appliedIndex: 0,
      schemaIndex: 0,
      leaderContactMs: Number.MAX_SAFE_INTEGER,
      dataAgeMs: Number.MAX_SAFE_INTEGER,
      inheritedIndex: 0,
      ready: false,
      quarantined: false,
      generation: 0,
    };
  }

  /** Takes a new view. `machineNowMs` uses the same clock as `push.atMs`. */
  update(push: ViewPush, machineNowMs: number): void {
    const { catchingUp, atMs, ...view } = push;
    // Replace the readers first, so that the waiters released below read the new database.
    if (view.generation !== this.view.generation) this.#readers.renew();
    this.view = { name: this.view.name, ...view };
    this.#viewAtMs = this.#nowMs() - (machineNowMs - atMs);
    this.#gate.update(catchingUp);
    for (const { index, done } of this.#indexWaiters) if (index <= push.appliedIndex) done(true);
  }

  viewAgeMs(): number {
    return this.#nowMs() - this.#viewAtMs;
  }

  propose: Backend['propose'] = (proposal, done) => {
    if (proposal.command.length > payloadBytesMax) {
      done(tooLarge);
      return;
    }
    this.#callWhileNodeResponds<ProposeReply>(timedOut('unknown'), done, (onReply) => {
      this.#channel.call(propose, proposal, (response) => onReply(replyOf(response)));
    });
  };

  transact: Backend['transact'] = (step, done) => {
    if (step.kind === 'run' && step.command.length > payloadBytesMax) {
      done(tooLarge);
      return;
    }
    // Only a commit step can have changed data.
    const applied = step.kind === 'commit' ? 'unknown' : 'no';
    this.#callWhileNodeResponds<TransactionReply>(timedOut(applied), done, (onReply) => {
      this.#channel.call(transact, step, (response) => onReply(replyOf(response)));
    });
  };

  readIndex: Backend['readIndex'] = (kind, deadlineMs, done) => {
    this.#callWithTimeout<ReadIndexReply>(deadlineMs, timedOut('no'), done, (onReply) => {
      this.#channel.call(readIndex, { kind }, (response) => onReply(replyOf(response)));
    });
  };

  whenApplied: Backend['whenApplied'] = (index, deadlineMs, done) => {
    if (this.view.appliedIndex >= index) {
      done(true);
      return;
    }
    let waiter: IndexWaiter;
    const finish = (applied: boolean): void => {
      this.#indexWaiters.delete(waiter);
      done(applied);
    };
    this.#callWithTimeout<boolean>(deadlineMs, false, finish, (onReply) => {
      waiter = { index, done: onReply };
      this.#indexWaiters.add(waiter);
    });
  };

  authorize: Backend['authorize'] = (request, done) => {
    const { user, requestId, deadlineMs, ...pending } = request;
    this.#readers.authorize({ user, requestId }, pending, deadlineMs, (reply) => {
      done('kind' in reply ? reply : { kind: 'authorizations', ...reply });
    });
  };

  read: Backend['read'] = (request, done) => {
    this.#gate.pass(request, (refusal) => {
      if (refusal !== undefined) {
        done(refusal);
        return;
      }
      this.#readers.read(request, request, request.deadlineMs, (reply) => {
        if ('kind' in reply) done(reply);
        else {
          const { json, error, schemaIndex, microseconds } = reply;
          done({ kind: 'rows', json, error, schemaIndex, microseconds });
        }
      });
    });
  };

  changes: Backend['changes'] = (request, done) => {
    if (!this.#capturesChanges) {
      done(captureDisabled);
      return;
    }
    const { user, requestId, after, bytesMax, deadlineMs } = request;
    this.#readers.changes({ user, requestId }, { after, bytesMax }, deadlineMs, (reply) => {
      if ('kind' in reply) done(reply);
      else done(reply.found === null ? captureDisabled : { kind: 'changes', ...reply.found });
    });
  };

  forward: Backend['forward'] = (request, done) => {
    const { timeoutMs } = request;
    const encoded = encodeForLeader(request);
    if ('kind' in encoded) {
      done(encoded);
      return;
    }
    // Only the leader determines whether a `request` is read-only.
    const applied = request.kind === 'query' ? 'no' : 'unknown';
    this.#callWithTimeout<ForwardedReply>(timeoutMs, timedOut(applied), done, (onReply) => {
      this.#channel.call(forward, { deadlineMs: timeoutMs, request: encoded }, (response) => {
        const reply = replyOf(response);
        if (reply.kind === 'refused') onReply(reply);
        else onReply(decodeLeaderReply(reply.bytes));
      });
    });
  };

  backup: Backend['backup'] = (request, mayBeStale) =>
    this.#withPermit(
      'backup',
      'This node is running the maximum number of backups; try again later',
      async () => {
        const refusal = await new Promise<BackendRefusal | undefined>((resolve) => {
          this.#gate.pass({ requestId: '', mayBeStale }, resolve);
        });
        if (refusal !== undefined) throw new CodedError(refusal.code, refusal.message);
        return openBackup({ directory: this.#directory, ...request });
      },
    );

  openLoad: Backend['openLoad'] = () =>
    this.#withPermit('load', 'Another load is running on this node; try again later', () =>
      openLoad(this.#directory),
    );

  nodes: Backend['nodes'] = (replicas, timeoutMs) =>
    this.#channel.request(probeNodes, { replicas, timeoutMs });

  stepDown: Backend['stepDown'] = (to, waitMs) => this.#channel.request(stepDown, { to, waitMs });

  snapshot: Backend['snapshot'] = (trailing) => this.#channel.request(takeSnapshot, { trailing });
  consistency: Backend['consistency'] = (check, waitMs) =>
    this.#channel.request(consistencyReport, { check, waitMs });
  removeMember: Backend['removeMember'] = (name) => this.#channel.request(removeMember, { name });

  reap: Backend['reap'] = () => this.#channel.request(reapDisk, undefined);
  reloadUsers: Backend['reloadUsers'] = (requestId) =>
    this.#channel.request(reloadAuthFile, { requestId });

  metrics: Backend['metrics'] = singleFlight(() => this.#channel.request(nodeMetrics, undefined));

  queries: Backend['queries'] = singleFlight(() => this.#channel.request(listQueries, undefined));
  kill: Backend['kill'] = (id) => this.#channel.request(killQuery, { id });
  abandon: Backend['abandon'] = (id) => this.#channel.notify(abandonQuery, { id });
  cancel: Backend['cancel'] = (requestId) =>
    this.#gate.cancel(requestId) || this.#readers.cancel(requestId);

  get readers(): number {
    return this.#readers.pids().length;
  }

  get readersKilled(): number {
    return this.#readers.killed;
  }

  status: Backend['status'] = singleFlight(() => this.#channel.request(nodeStatus, undefined));

  /** Runs `open` under a node-wide permit, which is held until the job's process exits. */
  async #withPermit<Job extends { readonly exited: Promise<unknown> }>(
    kind: PermitKind,
    busyMessage: string,
    open: () => Promise<Job>,
  ): Promise<Job> {
    const { granted } = await this.#channel.request(acquirePermit, { kind });
    if (!granted) throw new CodedError('queue_full', busyMessage, { applied: 'no' });
    const release = (): void => this.#channel.notify(releasePermit, { kind });
    try {
      const job = await open();
      void job.exited.then(release);
      return job;
    } catch (error) {
      release();
      throw error;
    }
  }

  /** For calls whose deadline the node enforces. Times out only if the node hangs. */
  #callWhileNodeResponds<Reply>(
    timeoutReply: Reply,
    done: (reply: Reply) => void,
    start: (onReply: (reply: Reply) => void) => void,
  ): void {
    let isPending = true;
    const finish = (reply: Reply): void => {
      if (isPending) done(reply);
      isPending = false;
    };
    const check = (): void => {
      if (this.viewAgeMs() > nodeSilenceMs / 2) finish(timeoutReply);
      else deadline = this.#deadlines.after(nodeSilenceMs, check);
    };
    let deadline = this.#deadlines.after(nodeSilenceMs, check);
    start((reply) => {
      if (isPending) deadline.cancel();
      finish(reply);
    });
  }

  /** Calls `done` with the reply from `start`, or with `timeoutReply` after `ms`. */
  #callWithTimeout<Reply>(
    ms: number,
    timeoutReply: Reply,
    done: (reply: Reply) => void,
    start: (onReply: (reply: Reply) => void) => void,
  ): void {
    let isPending = true;
    const deadline = this.#deadlines.after(ms, () => {
      if (!isPending) return;
      isPending = false;
      done(timeoutReply);
    });
    start((reply) => {
      if (!isPending) return;
      isPending = false;
      deadline.cancel();
      done(reply);
    });
  }
}

/** If the leader's reply is malformed, the outcome of the request is unknown. */
const decodeLeaderReply = (bytes: Buffer): ForwardedReply => {
  try {
    return { kind: 'reply', ...decodeForwardReply(bytes) };
  } catch {
    const message = 'the leader sent a response that cannot be read';
    return { kind: 'refused', code: 'internal', message, applied: 'unknown' };
  }
};

const replyOf = <Reply>(response: CallResult<Reply>): Reply | BackendRefusal =>
  response.kind === 'reply' ? response.reply : nodeLost;

const tooLarge = refused(
  'body_too_large',
  `The encoded request exceeds ${payloadBytesMax} bytes; split it`,
);

const encodeForLeader = (request: ForwardRequest): Uint8Array | BackendRefusal => {
  try {
    const encoded = encodeForwardRequest(request);
    return encoded.length > payloadBytesMax ? tooLarge : encoded;
  } catch (error) {
    // Encoding fails for a lone surrogate, or if a limit of the codec is exceeded.
    if (error instanceof CodedError) return refused(error.code, error.message);
    throw error;
  }
};
