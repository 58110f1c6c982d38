// Implements `Backend` in an API server, using the IPC channel to the node and the reader pool.

import { openBackup } from '#backup/backup-process.ts';
import { openLoad } from '#backup/load/load-process.ts';
import { type Applied, CodedError } from '#base/errors.ts';
import { singleFlight } from '#base/io/single-flight.ts';
import { Slab } from '#base/io/slab.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { Channel, Notifier, Remote } from '#base/ipc/channel.ts';
import { payloadBytesMax } from '#base/limits.ts';
import type { ReaderPool } from '#db/workers/reader/reader-pool.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import {
  decodeForwardReply,
  encodeForwardRequest,
  type Holder,
  holderOf,
  isReadOnly,
} from '#protocol/forward.ts';
import { inDoubt, refused } from '#protocol/write-request.ts';
import { ReadGate } from '#replication/read-gate.ts';
import type { Backend, ForwardedReply, NodeView } from '#service/backend.ts';
import { inSlices } from '#service/time-slices.ts';
import type { ApiServerStart, ViewPush } from './node-rpc.ts';
import type { NodeService } from './node-service.ts';
import type { PermitKind } from './permits.ts';

/** A running node pushes its view several times a second. */
const nodeSilenceMs = 30_000;
const silenceCheckMs = 1000;

const nodeLost = (): BackendRefusal => ({
  kind: 'refused',
  code: 'not_ready',
  message: 'this API server has lost its node process',
  applied: 'unknown',
});

const refusalOfCall = (error: Error): BackendRefusal =>
  error instanceof CodedError
    ? { ...refused(error.code, error.message), applied: error.details.applied ?? 'unknown' }
    : nodeLost();

const timedOut = (applied: BackendRefusal['applied']): BackendRefusal =>
  applied === 'no'
    ? refused('timeout', 'the request timed out')
    : { ...inDoubt('timeout', 'the request timed out', 'it is'), applied };

const captureDisabled: BackendRefusal = {
  kind: 'refused',
  code: 'changes_off',
  message: 'change capture is disabled on this node; set cdc.enabled and restart it',
  applied: 'no',
};

interface IndexWaiter {
  readonly index: number;
  readonly resolve: (applied: boolean) => void;
}

type NodeReply<Method extends keyof NodeService> = Awaited<ReturnType<NodeService[Method]>>;

/** A call that only the node's reply or its silence ends. */
interface NodeCall {
  readonly sinceMs: number;
  readonly applied: Applied;
  readonly resolve: (refusal: BackendRefusal) => void;
}

export class ApiServerBackend implements Backend {
  view: NodeView;
  readonly holder: Holder;
  readonly electionMs: number;
  readonly #channel: Channel;
  readonly #node: Remote<NodeService>;
  readonly #notify: Notifier<NodeService>;
  readonly #readers: ReaderPool;
  readonly #gate = new ReadGate();
  readonly #nowMs: () => number;
  readonly #indexWaiters = new Set<IndexWaiter>();
  readonly #nodeCalls = new Slab<NodeCall>();
  /** Runs while there are such calls. */
  #silenceTimer: NodeJS.Timeout | undefined;
  /** When the view was produced, by this process's clock. */
  #viewAtMs: number;
  readonly #directory: string;
  readonly #capturesChanges: boolean;

  constructor(
    { config, number }: Pick<ApiServerStart, 'config' | 'number'>,
    channel: Channel,
    readers: ReaderPool,
    nowMs: () => number,
  ) {
    this.holder = { node: config.node.name, apiServer: number };
    this.electionMs = config.raft.electionMs;
    this.#directory = config.node.data;
    this.#capturesChanges = config.cdc.enabled;
    this.#channel = channel;
    this.#node = channel.remote();
    this.#notify = channel.notifier();
    this.#readers = readers;
    this.#nowMs = nowMs;
    this.#viewAtMs = nowMs();
    this.view = {
      name: config.node.name,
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
      leaseMs: 0,
      ready: false,
      quarantined: false,
      generation: 0,
      history: '',
      foreignKeys: 'unasked',
    };
  }

  /** Takes a new view. `machineMs` is the same clock as `push.atMs`. */
  update(push: ViewPush, machineMs: () => number): void {
    // Replace the readers first, so that the waiters released below read the new database.
    // They read the cluster's settings only once, and an empty database does not have them yet.
    const hasFirstEntry = this.view.appliedIndex === 0 && push.appliedIndex > 0;
    if (push.generation !== this.view.generation || hasFirstEntry) this.#readers.renew();
    this.view = { ...push, name: this.view.name };
    // In this order, a pause between the two readings makes the view seem older, not newer.
    this.#viewAtMs = this.#nowMs() - (machineMs() - push.atMs);
    this.#gate.update(push.catchingUp, push.appliedIndex === 0);
    for (const { index, resolve } of this.#indexWaiters)
      if (index <= push.appliedIndex) resolve(true);
  }

  viewAgeMs(): number {
    return this.#nowMs() - this.#viewAtMs;
  }

  readerFailure = (): string | undefined => this.#readers.startFailure;

  propose: Backend['propose'] = (proposal) =>
    proposal.command.length > payloadBytesMax
      ? Promise.resolve(tooLarge)
      : this.#whileNodeResponds('propose', proposal, 'unknown');

  transact: Backend['transact'] = async (step) => {
    if (step.kind === 'run' && step.command.length > payloadBytesMax) return tooLarge;
    // Only a commit step can have changed data.
    const applied = step.kind === 'commit' ? 'unknown' : 'no';
    return this.#whileNodeResponds('transact', step, applied);
  };

  readIndex: Backend['readIndex'] = (kind, deadlineMs) =>
    withTimeout(this.#node.readIndex(kind).catch(nodeLost), deadlineMs, timedOut('no'));

  whenApplied: Backend['whenApplied'] = async (index, deadlineMs) => {
    if (this.view.appliedIndex >= index) return true;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const waiter = { index, resolve };
    this.#indexWaiters.add(waiter);
    const isApplied = await withTimeout(promise, deadlineMs, false);
    this.#indexWaiters.delete(waiter);
    return isApplied;
  };

  authorize: Backend['authorize'] = (job, signal) => {
    const { user, rights, requestId, snapshot, deadlineMs, ...request } = job;
    const requester = { user, rights, requestId, snapshot, signal };
    return this.#readers.authorize(requester, request, deadlineMs);
  };

  read: Backend['read'] = (read, signal) => {
    const { user, rights, requestId, snapshot, command, render, rowsMax, bytesMax } = read;
    const { beginsTransaction = false } = read;
    const start = () =>
      this.#readers.read(
        { user, rights, requestId, snapshot, signal },
        { command, render, rowsMax, bytesMax, beginsTransaction },
        read.deadlineMs,
      );
    if (this.#gate.isOpen) return start();
    return this.#gate.pass(read.mayBeStale).then((refusal) => refusal ?? start());
  };

  readMore: Backend['readMore'] = ({ deadlineMs, ...requester }, signal) =>
    this.#readers.readMore({ ...requester, signal }, deadlineMs);

  closeSnapshot: Backend['closeSnapshot'] = (snapshot) => this.#readers.closeSnapshot(snapshot);

  changes: Backend['changes'] = async ({ user, rights, requestId, deadlineMs, ...range }) => {
    if (!this.#capturesChanges) return captureDisabled;
    const reply = await this.#readers.changes({ user, rights, requestId }, range, deadlineMs);
    return reply ?? captureDisabled;
  };

  forward: Backend['forward'] = async (request, isCancelled) => {
    const { timeoutMs } = request;
    const encoding = inSlices(request.user, encodeForwardRequest(request));
    const encoded = encoding instanceof Promise ? await encoding : encoding;
    if (encoded.length > payloadBytesMax) return tooLarge;
    // A cancellation that was sent during the encoding has found nothing at the other node.
    if (isCancelled?.() === true) return refused('killed', 'The request was cancelled');
    const holder = holderOf(request.transactionId);
    const call = { deadlineMs: timeoutMs, request: encoded, ...(holder && { holder }) };
    // Only the leader determines whether a `request` is read-only.
    const applied = isReadOnly(request) ? 'no' : 'unknown';
    const reply = await withTimeout(
      this.#whileNodeResponds('forward', call, applied),
      timeoutMs,
      timedOut(applied),
    );
    return reply.kind === 'refused' ? reply : decodeLeaderReply(reply.bytes);
  };

  backup: Backend['backup'] = (request, mayBeStale) =>
    this.#withPermit(
      'backup',
      'This node is running the maximum number of backups; try again later',
      async () => {
        const refusal = await this.#gate.pass(mayBeStale);
        if (refusal !== undefined) throw new CodedError(refusal.code, refusal.message);
        return openBackup({ directory: this.#directory, ...request });
      },
    );

  openLoad: Backend['openLoad'] = () =>
    this.#withPermit('load', 'Another load is running on this node; try again later', () =>
      openLoad(this.#directory),
    );

  nodes: Backend['nodes'] = (replicas, timeoutMs) => this.#node.probeNodes({ replicas, timeoutMs });

  stepDown: Backend['stepDown'] = (to, waitMs) => this.#node.stepDown({ to, waitMs });

  snapshot: Backend['snapshot'] = (trailing) => this.#node.snapshot(trailing);
  consistency: Backend['consistency'] = (check, waitMs) =>
    this.#node.consistency({ check, waitMs });
  removeMember: Backend['removeMember'] = (name) => this.#node.removeMember(name);

  users: Backend['users'] = () => this.#node.users();
  changesHistory: Backend['changesHistory'] = () => this.#node.changesHistory();

  denials: Backend['denials'] = () => this.#node.denials();
  reap: Backend['reap'] = () => this.#node.reap();
  reloadUsers: Backend['reloadUsers'] = (requestId) => this.#node.reloadUsers(requestId);

  statistics: Backend['statistics'] = singleFlight(() => this.#node.statistics());
  resetStatistics: Backend['resetStatistics'] = () => this.#node.resetStatistics();

  metrics: Backend['metrics'] = singleFlight(() => this.#node.metrics());

  queries: Backend['queries'] = singleFlight(() => this.#node.queries());
  kill: Backend['kill'] = (id) => this.#node.kill(id);
  overview: Backend['overview'] = singleFlight(() => this.#node.overview());
  killAnywhere: Backend['killAnywhere'] = (id) => this.#node.killAnywhere(id);
  abandon: Backend['abandon'] = (id, to) => this.#notify.abandon({ id, to });

  get readers(): number {
    return this.#readers.pids().length;
  }

  get snapshots(): number {
    return this.#readers.snapshots;
  }

  get readersKilled(): number {
    return this.#readers.killed;
  }

  status: Backend['status'] = singleFlight(() => this.#node.status());

  /** Runs `open` under a node-wide permit, which is held until the job's process exits. */
  async #withPermit<Job extends { readonly exited: Promise<unknown> }>(
    kind: PermitKind,
    busyMessage: string,
    open: () => Promise<Job>,
  ): Promise<Job> {
    const isGranted = await this.#node.acquirePermit(kind);
    if (!isGranted) throw new CodedError('queue_full', busyMessage, { applied: 'no' });
    const release = (): void => this.#notify.releasePermit(kind);
    this.#readers.makeRoom();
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
  #whileNodeResponds<Method extends keyof NodeService>(
    method: Method,
    request: Parameters<NodeService[Method]>[0],
    applied: Applied,
  ): Promise<NodeReply<Method> | BackendRefusal> {
    this.#silenceTimer ??= setTimeout(this.#checkSilence, silenceCheckMs).unref();
    return new Promise((resolve) => {
      const pending = { sinceMs: this.#nowMs(), applied, resolve };
      const slot = this.#nodeCalls.put(pending);
      const settle = (reply: unknown): void => {
        this.#nodeCalls.take(slot);
        resolve(reply as NodeReply<Method>);
      };
      try {
        this.#channel.call(method, request, settle, (error) => settle(refusalOfCall(error)));
      } catch (error) {
        // The request could not be encoded, so no reply will free the slot.
        this.#nodeCalls.take(slot);
        throw error;
      }
    });
  }

  readonly #checkSilence = (): void => {
    const isSilent = this.viewAgeMs() > nodeSilenceMs / 2;
    this.#nodeCalls.forEach(({ sinceMs, applied, resolve }) => {
      if (isSilent && this.#nowMs() - sinceMs >= nodeSilenceMs) resolve(timedOut(applied));
    });
    if (this.#nodeCalls.size > 0) this.#silenceTimer?.refresh();
    else this.#silenceTimer = undefined;
  };
}

/** If the leader's reply is malformed, the outcome of the request is unknown. */
const decodeLeaderReply = (bytes: Uint8Array): ForwardedReply => {
  try {
    return { kind: 'reply', ...decodeForwardReply(bytes) };
  } catch {
    const message = 'the leader sent a response that cannot be read';
    return { kind: 'refused', code: 'internal', message, applied: 'unknown' };
  }
};

const tooLarge = refused(
  'body_too_large',
  `The encoded request exceeds ${payloadBytesMax} bytes; split it`,
);
