// Sends snapshots to followers whose next entry has been compacted away. Concurrent transfers share
// one snapshot. A failure is reported to Raft after a pause, because Raft retries at once.
//
// A transfer may take any time, so two rules keep a slow one from blocking others. A read replica
// gives way to a voter, which the cluster may need for its quorum. And a snapshot is abandoned once
// the log has discarded the entries after it, because its recipient would only need the next one.

import { rightsOf } from '#base/confinement/rights.ts';
import { conditionOf, messageOf } from '#base/errors.ts';
import { type NodeName, nodeNameFrom } from '#base/identity/names.ts';
import { watchProgress } from '#base/io/hang-detection.ts';
import { backoffMs } from '#base/io/timers.ts';
import { type Job, startJob } from '#base/ipc/job.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { type SnapshotOffer, snapshotVersions } from '#db/snapshot/snapshot-file.ts';
import type { Raft } from '#raft/raft.ts';
import { logIndex, nodeId } from '#raft/types.ts';
import type { ConfigurationStore } from '#replication/configuration-store.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type {
  SnapshotAnnouncement,
  SnapshotSendResult,
  Transport,
} from '#replication/transport/transport.ts';
import type { CreateService, SnapshotJob } from './create-main.ts';
import { createChecks } from './snapshot-checks.ts';

/** Concurrent outgoing transfers. Each costs the leader CPU and bandwidth. */
const outgoingSnapshotsMax = 2;

/** Creating a snapshot may take any time while its process works. One sync can take minutes. */
const createLimits = { stalledMs: 5 * 60_000, cpuMs: Number.POSITIVE_INFINITY };

/** Exponential backoff after a failed transfer, because each attempt copies the database. */
const retry = { firstMs: 1000, maxMs: 60_000 };

const failuresBeforeAlarm = 3;
/** Unless a transfer runs, the alarm clears after this long, as the follower may be gone. */
const alarmDurationMs = 10 * 60_000;

/** A created snapshot is readable for as long as its process lives. */
type CreateResult =
  | { readonly kind: 'created'; readonly offer: SnapshotOffer }
  | { readonly kind: 'failed'; readonly reason: string; readonly isDamaged?: boolean };

export interface SnapshotSenderOptions {
  readonly self: string;
  readonly directory: string;
  readonly raft: Pick<Raft, 'softState' | 'commitIndex' | 'termAt' | 'reportSnapshot'>;
  readonly driver: Pick<RaftDriver, 'on' | 'drain'>;
  readonly configurations: Pick<ConfigurationStore, 'isSwitched' | 'at'>;
  readonly transport: Pick<Transport, 'sendSnapshot'>;
  readonly calls: PeerCalls;
  readonly isReadReplica: (name: NodeName) => boolean;
  /** See cluster/consistency/consistency-checker.ts. Data that has diverged must not spread. */
  readonly checker: {
    readonly canServe: boolean;
    readonly hasDiverged: boolean;
    readonly outcomes: { readonly index: number };
    onDatabaseDamaged(recipient: string): void;
    onSnapshotOffered(from: string, to: string, index: number): void;
  };
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly log: Logger;
}

interface Transfer {
  readonly source: SnapshotSource;
  /** Undefined while the snapshot is being created. */
  sending?: { readonly index: number; readonly cancel: () => void };
}

const quarantinedReason = 'the data of this node is quarantined';
const displacedReason = 'it is a read replica, and a voter needs a snapshot first';
const outdatedReason = 'the members or users have changed since it was created';
const overtakenReason =
  'the log was compacted past its snapshot before that had arrived; it needs a faster link, or a larger raft.trailingBytes';

/** Queues, runs and retries outgoing transfers. */
export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  /** Queued followers in arrival order, with the applied index at their request. */
  readonly #waiting = new Map<NodeName, number>();
  readonly #running = new Map<NodeName, Transfer>();
  readonly #retries = new Map<NodeName, { failures: number; timer: NodeJS.Timeout | undefined }>();
  #source: SnapshotSource | undefined;
  #requestedIndex = 0;
  /** Resolves when the previous snapshot process has exited. */
  #previousExit: Promise<unknown> = Promise.resolve();
  #stopped = false;
  #alarm: { readonly to: NodeName; readonly timer: NodeJS.Timeout } | undefined;

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
    const { raft, driver, calls, checker } = options;
    driver.on('snapshotRequest', ({ to, message }) =>
      this.request(nodeNameFrom(to), message.index),
    );
    driver.on('commit', () => {
      if (this.#running.size > 0) this.#abortOvertaken();
    });
    // The follower's log is complete, but it cannot use its database.
    calls.serve(peerCalls.requestSnapshot, (index, from) => {
      const hasEntry = checker.canServe && checker.outcomes.index >= index;
      if (!hasEntry || raft.softState.role !== 'leader') return;
      // The snapshot that is being sent may be too old for the repair.
      if (!this.#running.has(from)) this.#displace(this.#runningReplicas, from);
      this.request(from, raft.commitIndex);
      this.#startWaiting();
    });
  }

  /**
   * The log must keep the entries after this index. The snapshot may be newer, but Raft resumes
   * from the index that it requested.
   */
  get heldIndex(): number | undefined {
    const indexes = [...this.#waiting.values()];
    if (this.#source !== undefined) indexes.push(this.#requestedIndex);
    return indexes.length === 0 ? undefined : Math.min(...indexes);
  }

  /** Queues a transfer. The database must hold at least `appliedIndex`. */
  request(to: NodeName, appliedIndex: number): void {
    if (this.#stopped || this.#running.has(to) || this.#waiting.has(to)) return;
    if (this.#retries.get(to)?.timer !== undefined) return;
    if (this.#options.checker.hasDiverged) {
      this.#retryLater(to, quarantinedReason);
      return;
    }
    this.#options.log.info({ to }, 'a follower needs a snapshot');
    this.#waiting.set(to, appliedIndex);
    // The newest transfer has the least to lose.
    if (this.#running.size >= outgoingSnapshotsMax)
      this.#displace(this.#runningReplicas.slice(-1), to);
    this.#startWaiting();
  }

  /** Aborts all transfers and retries. */
  stop(): void {
    this.#stopped = true;
    this.#waiting.clear();
    for (const { timer } of this.#retries.values()) clearTimeout(timer);
    for (const { sending } of [...this.#running.values()]) sending?.cancel();
    this.#source?.release();
  }

  /** In the order in which their transfers began. */
  get #runningReplicas(): readonly NodeName[] {
    return [...this.#running.keys()].filter(this.#options.isReadReplica);
  }

  /** Ends the transfers to `replicas`, unless the `waiting` member is a read replica too. */
  #displace(replicas: readonly NodeName[], waiting: NodeName): void {
    if (this.#options.isReadReplica(waiting)) return;
    for (const replica of replicas) this.#abort(replica, displacedReason);
  }

  #abort(to: NodeName, reason: string): void {
    const transfer = this.#running.get(to);
    if (transfer === undefined) return;
    this.#endTransfer(to, transfer, { kind: 'failed', reason });
    transfer.sending?.cancel();
  }

  #abortOvertaken(): void {
    for (const [to, { sending }] of this.#running) {
      if (sending && this.#isOvertaken(sending.index)) this.#abort(to, overtakenReason);
    }
    this.#startWaiting();
  }

  #isOvertaken(index: number): boolean {
    const { raft } = this.#options;
    return index <= raft.commitIndex && raft.termAt(logIndex(index)) === undefined;
  }

  #startWaiting(): void {
    const rankOf = (name: NodeName): number => (this.#options.isReadReplica(name) ? 1 : 0);
    const votersFirst = [...this.#waiting].sort(([left], [right]) => rankOf(left) - rankOf(right));
    for (const [to, appliedIndex] of votersFirst) {
      if (this.#running.size >= outgoingSnapshotsMax) return;
      this.#waiting.delete(to);
      const transfer = { source: this.#sourceFor(appliedIndex, this.#retries.has(to)) };
      this.#running.set(to, transfer);
      void this.#send(to, transfer);
    }
  }

  /** Shares the current snapshot or starts one. A retry checks the pages first. */
  #sourceFor(appliedIndex: number, checks: boolean): SnapshotSource {
    if (this.#source === undefined) {
      this.#requestedIndex = appliedIndex;
      this.#source = new SnapshotSource(
        { directory: this.#options.directory, checks },
        this.#previousExit,
        this.#options.log,
      );
      this.#previousExit = this.#source.exited;
    }
    return this.#source;
  }

  async #send(to: NodeName, transfer: Transfer): Promise<void> {
    const created = await transfer.source.creation;
    if (this.#running.get(to) !== transfer) return;
    const onEnd = (end: SnapshotSendResult): void => {
      // An aborted transfer has been ended already, with a better reason.
      if (this.#running.get(to) !== transfer) return;
      this.#endTransfer(to, transfer, end);
      this.#startWaiting();
    };
    const fail = (reason: string): void => onEnd({ kind: 'failed', reason });
    // The receiver treats the sender as the leader of this term.
    const { role, term: senderTerm } = this.#options.raft.softState;
    const format = created.kind === 'created' ? this.#formatAt(created.offer.index) : undefined;
    if (created.kind === 'failed' && created.isDamaged === true)
      this.#options.checker.onDatabaseDamaged(to);
    if (created.kind === 'failed') fail(created.reason);
    else if (this.#stopped) fail('this node is stopping');
    else if (role !== 'leader') fail('this node is no longer the leader');
    else if (this.#options.checker.hasDiverged) fail(quarantinedReason);
    else if (this.#isOvertaken(created.offer.index)) fail(overtakenReason);
    else if (!this.#isCommitted(created.offer)) fail('its last entry is not in the committed log');
    else if (format === undefined) {
      // No newer snapshot is created for as long as a transfer reads this one.
      this.#displace(this.#runningReplicas, to);
      fail(outdatedReason);
    } else {
      this.#options.checker.onSnapshotOffered(this.#options.self, to, created.offer.index);
      const cancel = this.#options.transport.sendSnapshot(to, {
        announcement: { ...created.offer, ...format, senderTerm },
        read: (position, bytes) =>
          this.#options.checker.hasDiverged
            ? Promise.reject(new Error(quarantinedReason))
            : transfer.source.read(position, bytes),
        onEnd,
      });
      transfer.sending = { index: created.offer.index, cancel };
    }
  }

  /** The follower's log will end at this position, which comes from a process that ran SQLite. */
  #isCommitted({ index, term }: SnapshotOffer): boolean {
    const { raft } = this.#options;
    return index <= raft.commitIndex && raft.termAt(logIndex(index)) === term;
  }

  /** Undefined if the configuration at that entry is no longer known. */
  #formatAt(
    index: number,
  ): Pick<SnapshotAnnouncement, 'formatVersion' | 'configuration'> | undefined {
    const { configurations } = this.#options;
    if (!configurations.isSwitched) return { formatVersion: snapshotVersions.inDatabase };
    const configuration = configurations.at(index);
    return configuration && { formatVersion: snapshotVersions.inOffer, configuration };
  }

  #endTransfer(to: NodeName, { source }: Transfer, end: SnapshotSendResult): void {
    this.#running.delete(to);
    if ([...this.#running.values()].every((other) => other.source !== source)) {
      source.release();
      if (this.#source === source) this.#source = undefined;
    }
    if (this.#stopped) return;
    if (end.kind === 'complete') {
      this.#retries.delete(to);
      if (this.#alarm?.to === to) this.#clearAlarm();
      this.#options.log.info({ to }, 'snapshot sent');
      this.#report(to, true);
    } else {
      this.#retryLater(to, end.reason);
    }
  }

  #report(to: NodeName, sent: boolean): void {
    this.#options.raft.reportSnapshot(nodeId(to), sent);
    this.#options.driver.drain();
  }

  #retryLater(to: NodeName, reason: string): void {
    const failures = (this.#retries.get(to)?.failures ?? 0) + 1;
    const pauseMs = backoffMs(retry, failures);
    this.#options.log.warn({ to, reason, pauseMs }, 'sending a snapshot failed; retrying');
    const timer = setTimeout(() => {
      this.#retries.set(to, { failures, timer: undefined });
      this.#report(to, false);
      if (this.#options.raft.softState.role !== 'leader') this.#clearAlarm();
    }, pauseMs);
    this.#retries.set(to, { failures, timer });
    // Each attempt may take hours to be overtaken, and the next will be no faster.
    if (failures < failuresBeforeAlarm && reason !== overtakenReason) return;
    const advice = 'see "A follower gets no snapshot" in docs/guides/recovery.md';
    this.#options.alarms.raise('snapshot_failed', `${to} cannot catch up: ${reason}; ${advice}`);
    clearInterval(this.#alarm?.timer);
    const clearIfGone = (): void => {
      if (!this.#running.has(to)) this.#clearAlarm();
    };
    this.#alarm = { to, timer: setInterval(clearIfGone, alarmDurationMs).unref() };
  }

  #clearAlarm(): void {
    clearInterval(this.#alarm?.timer);
    this.#alarm = undefined;
    this.#options.alarms.clear('snapshot_failed');
  }
}

const releasedError = new Error('the snapshot was released');

/** The process that creates one snapshot and serves it to all transfers that share it. */
export class SnapshotSource {
  /** Never rejects. */
  readonly creation: Promise<CreateResult>;
  /** Resolves when the process has exited and its files are removed. */
  readonly exited: Promise<unknown>;
  #process: Job<CreateService> | undefined;
  #released = false;
  readonly #log: Logger;

  /** Starts after `previous` has exited, because they share a directory. */
  constructor(request: SnapshotJob, previous: Promise<unknown>, log: Logger) {
    this.#log = log;
    const started = previous.then(() => {
      if (this.#released) return undefined;
      this.#process = startJob(new URL('./create-main.ts', import.meta.url), 'stockade-snapshot', {
        checks: createChecks,
        rights: rightsOf.snapshotCreator(request.directory),
      });
      return this.#process;
    });
    this.exited = started.then((running) => running?.exited);
    this.creation = started.then((running) =>
      running === undefined
        ? { kind: 'failed', reason: 'cancelled' }
        : this.#create(running, request),
    );
  }

  /** A chunk of the snapshot; rejects if the process has exited. */
  read(position: number, bytes: number): Promise<Uint8Array> {
    return this.#process?.calls.read({ position, bytes }) ?? Promise.reject(releasedError);
  }

  /** Stops the process. Call it after the last transfer. */
  release(): void {
    this.#released = true;
    this.#process?.release();
  }

  async #create({ calls, pid }: Job<CreateService>, request: SnapshotJob): Promise<CreateResult> {
    const stopWatching = watchProgress(pid, createLimits, () => this.release());
    try {
      const { offer, readMs } = await calls.create(request);
      this.#log.info({ ...offer, readMs: Math.round(readMs) }, 'snapshot created');
      return { kind: 'created', offer };
    } catch (error) {
      return {
        kind: 'failed',
        reason: messageOf(error),
        isDamaged: conditionOf(error) === 'damage',
      };
    } finally {
      stopWatching();
    }
  }
}
