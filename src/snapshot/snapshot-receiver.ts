// Receives snapshots on a follower, one at a time. A child process validates each, and Raft decides
// whether to restart the log after it. The database is replaced only once that decision is durable.
// Meanwhile the node keeps voting and appending.

import type { ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { snapshotFormatVersion } from '#db/snapshot/snapshot-file.ts';
import { CodedError } from '#errors.ts';
import type { NodeName } from '#identity/names.ts';
import { invariant } from '#invariant.ts';
import { type Job, startJob } from '#ipc/job.ts';
import { membershipFrom } from '#protocol/configuration-codec.ts';
import type { Membership } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import { logIndex, type NodeId, nodeId, term } from '#raft/types.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { IncomingSnapshot, SnapshotAnnouncement, SnapshotSink } from '#transport/transport.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import type { ReceiveRequest, ReceiveService } from './receive-main.ts';

/** Startup timeout of the receiving process, which blocks other snapshots while it runs. */
export const receiveStartTimeoutMs = 60_000;

/** The result of receiving and validating a snapshot. A reason is for the log and the peer. */
type ReceiveResult =
  | ({ readonly kind: 'complete' } & ReceivedSnapshot)
  | { readonly kind: 'failed'; readonly reason: string };

/** Lets a snapshot replace diverged data without changing the log. */
export interface SnapshotRepairs {
  /** The local data should be replaced now by a snapshot that ends at this index. */
  readonly isWanted: (index: number) => boolean;
  /** Entries up to here are no longer in the log. */
  readonly compactedIndex: () => number;
  readonly onInstalled: (index: number) => void;
}

export interface SnapshotReceiverOptions {
  readonly directory: string;
  readonly cluster: string;
  readonly self: NodeId;
  readonly log: Logger;
  readonly raft: Raft;
  readonly supervisor: WriterSupervisor;
  /** Passes a message to Raft and processes its output. */
  readonly step: (message: Message) => void;
  /** The log restarts after this snapshot. No more entries go to the old database. */
  readonly onRestart: (received: ReceivedSnapshot) => void;
  readonly repairs: SnapshotRepairs;
  /** The local data may be the only copy of acknowledged writes, and must not be replaced. */
  readonly mustPreserveDatabase: () => boolean;
  /** The new database cannot be opened. The process must exit; the next start retries. */
  readonly onFailed: (error: Error) => void;
}

const historyConflictReason = 'this node has a conflicting history (alarm history_lost)';

/** Accepts, validates and installs the snapshots that peers offer. */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #transfer: ReceiveProcess | undefined;
  /** The snapshot that Raft is deciding on. */
  #deciding: ReceivedSnapshot | undefined;
  /** Accepted by Raft, and waiting for its log record or the new writer. */
  #installing: ReceivedSnapshot | undefined;

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
  }

  /** A peer offers a snapshot. */
  handleOffer(from: NodeName, offer: SnapshotAnnouncement, incoming: IncomingSnapshot): void {
    const { raft, directory, cluster, log } = this.#options;
    const refusal = this.#refusalOf(from, offer);
    if (refusal !== undefined) {
      log.warn({ from, refusal }, 'snapshot offer refused');
      incoming.refuse(refusal);
      return;
    }
    if (offer.index <= raft.commitIndex && !this.#options.repairs.isWanted(offer.index)) {
      // The sender's view of this node is stale. Raft's response corrects it.
      this.#step(from, offer, raft.membership);
      incoming.complete();
      return;
    }
    log.info({ from, ...offer }, 'receiving a snapshot');
    const transfer = new ReceiveProcess({
      directory,
      cluster,
      offer,
      incoming,
      onFinished: (result) => {
        const finalResult = this.#options.mustPreserveDatabase()
          ? ({ kind: 'failed', reason: historyConflictReason } as const)
          : result;
        this.#onReceived(from, offer, incoming, transfer, finalResult);
      },
    });
    this.#transfer = transfer;
    void transfer.exited.then(() => {
      if (this.#transfer === transfer) this.#transfer = undefined;
    });
  }

  /** Called when Raft has accepted a snapshot, before its log record is written. */
  snapshotInstalled(snapshot: { readonly index: number }): void {
    const received = this.#deciding;
    invariant(received?.index === snapshot.index, 'Raft accepts only the snapshot it was offered');
    this.#installing = received;
    // The old database must not be written to from now on.
    this.#options.supervisor.retire();
    this.#options.onRestart(received);
  }

  /** Called when the log record is durable. Any restart now completes the installation. */
  durable(): void {
    const received = this.#installing;
    invariant(received !== undefined, 'a snapshot installation must be in progress');
    this.#options.supervisor.install(received.generation).then(
      () => {
        this.#options.log.info(
          { index: received.index, term: received.term },
          'snapshot installed',
        );
        this.#installing = undefined;
      },
      (error: unknown) => {
        this.#options.onFailed(error instanceof Error ? error : new Error(String(error)));
      },
    );
  }

  /** Aborts the current transfer. */
  stop(): void {
    this.#transfer?.release();
  }

  #refusalOf(from: NodeName, offer: SnapshotAnnouncement): string | undefined {
    if (this.#transfer !== undefined || this.#installing !== undefined) {
      return 'another snapshot is being received';
    }
    if (this.#options.mustPreserveDatabase()) return historyConflictReason;
    if (offer.formatVersion !== snapshotFormatVersion) {
      return `this node supports only snapshots of version ${snapshotFormatVersion}`;
    }
    const { term: ownTerm, leader } = this.#options.raft.softState;
    if (offer.senderTerm < ownTerm) return 'the sender is in an earlier term';
    if (offer.senderTerm === ownTerm && leader !== undefined && leader !== nodeId(from)) {
      return 'the sender is not the leader';
    }
    return undefined;
  }

  #onReceived(
    from: NodeName,
    offer: SnapshotAnnouncement,
    incoming: IncomingSnapshot,
    transfer: ReceiveProcess,
    result: ReceiveResult,
  ): void {
    if (result.kind === 'failed') {
      this.#options.log.error({ from, reason: result.reason }, 'receiving a snapshot failed');
      transfer.release();
      // A running validation may still create the generation.
      void transfer.exited.then(() => this.#options.supervisor.removeLeftovers(false));
      incoming.refuse(result.reason);
      return;
    }
    const { active } = result;
    if (active.length > 0)
      this.#options.log.info({ active }, 'snapshot has triggers, views or virtual tables');
    if (this.#mayRepair(result)) {
      transfer.release();
      incoming.complete();
      this.#repair(result);
      return;
    }
    this.#deciding = result;
    this.#step(from, offer, membershipFrom(result.membership));
    this.#deciding = undefined;
    if (this.#installing === result) {
      transfer.release();
      incoming.complete();
      return;
    }
    transfer.discard();
    // Either the entries arrived meanwhile, or the sender was rejected.
    if (this.#options.raft.commitIndex >= offer.index) incoming.complete();
    else incoming.refuse('the snapshot was not installed');
  }

  /** The log holds all that follows the snapshot, so only the database changes. */
  #mayRepair({ index }: ReceivedSnapshot): boolean {
    const { raft, repairs } = this.#options;
    return (
      repairs.isWanted(index) && index <= raft.commitIndex && index >= repairs.compactedIndex()
    );
  }

  #repair(received: ReceivedSnapshot): void {
    const { supervisor, log, repairs, onFailed } = this.#options;
    this.#installing = received;
    repairs.onInstalled(received.index);
    supervisor.retire();
    supervisor.install(received.generation).then(
      () => {
        log.info({ index: received.index }, 'a snapshot replaced the database');
        this.#installing = undefined;
      },
      (error: unknown) => onFailed(error instanceof Error ? error : new Error(String(error))),
    );
  }

  #step(from: NodeName, offer: SnapshotAnnouncement, membership: Membership): void {
    this.#options.step({
      kind: 'snapshot',
      from: nodeId(from),
      to: this.#options.self,
      term: term(offer.senderTerm),
      index: logIndex(offer.index),
      indexTerm: term(offer.term),
      membership,
    });
  }
}

const exitedReason = 'the process that receives the snapshot exited';
const startTimeoutReason = 'the process that receives the snapshot did not start in time';

export interface ReceiveProcessOptions extends ReceiveRequest {
  readonly incoming: IncomingSnapshot;
  /** Called once, when the snapshot is validated or has failed. */
  readonly onFinished: (result: ReceiveResult) => void;
}

/** Streams one snapshot from the connection to a child process, with backpressure. */
export class ReceiveProcess implements SnapshotSink {
  readonly exited: Promise<unknown>;
  readonly #options: ReceiveProcessOptions;
  readonly #process: Job<ReceiveService>;
  #writtenBytes = 0;
  #finished = false;

  constructor(options: ReceiveProcessOptions) {
    this.#options = options;
    this.#process = startJob(
      new URL('./receive-main.ts', import.meta.url),
      'stockade-snapshot-receive',
      {
        onLost: () => this.#fail(exitedReason),
      },
    );
    this.exited = this.#process.exited;
    this.#watch(this.#start());
  }

  onChunk(bytes: Buffer): void {
    this.#watch(this.#write(bytes));
  }

  onClosed(reason: string): void {
    this.#fail(`the connection was closed: ${reason}`);
  }

  /** Removes the generation, then stops the process. */
  discard(): void {
    const { calls, release } = this.#process;
    calls.discard().then(release, release);
  }

  /** Stops the process. A finished generation stays on disk. */
  release(): void {
    this.#process.release();
  }

  async #start(): Promise<void> {
    const { directory, cluster, offer, incoming } = this.#options;
    const timer = setTimeout(() => this.#fail(startTimeoutReason), receiveStartTimeoutMs).unref();
    await this.#process.calls
      .start({ directory, cluster, offer })
      .finally(() => clearTimeout(timer));
    incoming.accept(this);
  }

  async #write(bytes: Buffer): Promise<void> {
    await this.#process.calls.write(bytes);
    if (this.#finished) return;
    this.#writtenBytes += bytes.length;
    this.#options.incoming.acknowledge(bytes.length);
    if (this.#writtenBytes !== this.#options.offer.bytes) return;
    this.#finish({ kind: 'complete', ...(await this.#process.calls.finish()) });
  }

  /** Fails the transfer if the process reports an error. `onLost` reports its exit. */
  #watch(step: Promise<void>): void {
    step.catch((error: unknown) => {
      if (!(error instanceof CodedError)) throw error;
      if (!this.#process.channel.closed) this.#fail(error.message);
    });
  }

  #fail(reason: string): void {
    this.#finish({ kind: 'failed', reason });
  }

  #finish(result: ReceiveResult): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#options.onFinished(result);
  }
}
