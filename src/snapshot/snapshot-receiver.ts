// Receives snapshots on a follower, one at a time. A child process validates each, and Raft decides
// whether to restart the log after it. The database is replaced only once that decision is durable.
// Meanwhile the node keeps voting and appending.
import type { ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { type SnapshotOffer, snapshotFormatVersion } from '#db/snapshot/snapshot-file.ts';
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
import {
  discardIntake,
  finishIntake,
  intakeStartMs,
  type SnapshotFinished,
  startIntake,
  writeSnapshotChunk,
} from './snapshot-rpc.ts';

/** Lets a snapshot replace diverged data without changing the log. */
export interface SnapshotRepairs {
  /** The local data has diverged and may be replaced now. */
  readonly isWanted: () => boolean;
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

const kept = 'this node has another history (alarm history_lost)';

/** Accepts, validates and installs the snapshots that peers offer. */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #intake: SnapshotIntakeProcess | undefined;
  /** The snapshot that Raft is deciding on. */
  #deciding: ReceivedSnapshot | undefined;
  /** Accepted by Raft, and waiting for its log record or the new writer. */
  #installing: ReceivedSnapshot | undefined;

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
  }

  /** A peer offers a snapshot. */
  offered(from: NodeName, received: SnapshotAnnouncement, incoming: IncomingSnapshot): void {
    const { raft, directory, cluster, log } = this.#options;
    const refusal = this.#refusalOf(from, received);
    if (refusal !== undefined) {
      log.warn({ from, refusal }, 'snapshot offer refused');
      incoming.refuse(refusal);
      return;
    }
    if (received.index <= raft.commitIndex && !this.#options.repairs.isWanted()) {
      // The sender's view of this node is stale. Raft's response corrects it.
      this.#step(from, received, raft.membership);
      incoming.complete();
      return;
    }
    log.info({ from, ...received }, 'receiving a snapshot');
    const intake = new SnapshotIntakeProcess({
      directory,
      cluster,
      offer: received,
      incoming,
      onFinished: (finished) => {
        const end = this.#options.mustPreserveDatabase()
          ? ({ kind: 'failed', reason: kept } as const)
          : finished;
        this.#finished(from, received, incoming, intake, end);
      },
    });
    this.#intake = intake;
    void intake.ended.then(() => {
      if (this.#intake === intake) this.#intake = undefined;
    });
  }

  /** Called when Raft has accepted a snapshot, before its log record is written. */
  restarted(snapshot: { readonly index: number }): void {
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
    invariant(received !== undefined, 'a snapshot is being installed');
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
    this.#intake?.release();
  }

  #refusalOf(from: NodeName, received: SnapshotAnnouncement): string | undefined {
    if (this.#intake !== undefined || this.#installing !== undefined) {
      return 'another snapshot is being received';
    }
    if (this.#options.mustPreserveDatabase()) return kept;
    if (received.formatVersion !== snapshotFormatVersion) {
      return `this node reads snapshots of version ${snapshotFormatVersion}`;
    }
    const { term: ownTerm, leader } = this.#options.raft.softState;
    if (received.senderTerm < ownTerm) return 'the sender is in an earlier term';
    if (received.senderTerm === ownTerm && leader !== undefined && leader !== nodeId(from)) {
      return 'the sender is not the leader';
    }
    return undefined;
  }

  #finished(
    from: NodeName,
    offer: SnapshotAnnouncement,
    incoming: IncomingSnapshot,
    intake: SnapshotIntakeProcess,
    finished: SnapshotFinished,
  ): void {
    if (finished.kind === 'failed') {
      this.#options.log.error({ from, reason: finished.reason }, 'receiving a snapshot failed');
      intake.release();
      // A running validation may still create the generation.
      void intake.ended.then(() => this.#options.supervisor.removeLeftovers(false));
      incoming.refuse(finished.reason);
      return;
    }
    const { active } = finished;
    if (active.length > 0)
      this.#options.log.info({ active }, 'snapshot has triggers, views or virtual tables');
    if (this.#mayRepair(finished)) {
      intake.release();
      incoming.complete();
      this.#repair(finished);
      return;
    }
    this.#deciding = finished;
    this.#step(from, offer, membershipFrom(finished.membership));
    this.#deciding = undefined;
    if (this.#installing === finished) {
      intake.release();
      incoming.complete();
      return;
    }
    intake.discard();
    // Either the entries arrived meanwhile, or the sender was rejected.
    if (this.#options.raft.commitIndex >= offer.index) incoming.complete();
    else incoming.refuse('it was not installed');
  }

  /** The log holds all that follows the snapshot, so only the database changes. */
  #mayRepair({ index }: ReceivedSnapshot): boolean {
    const { raft, repairs } = this.#options;
    return repairs.isWanted() && index <= raft.commitIndex && index >= repairs.compactedIndex();
  }

  #repair(received: ReceivedSnapshot): void {
    const { supervisor, log, repairs, onFailed } = this.#options;
    this.#installing = received;
    repairs.onInstalled(received.index);
    supervisor.retire();
    supervisor.install(received.generation).then(
      () => {
        log.info({ index: received.index }, 'snapshot replaced diverged data');
        this.#installing = undefined;
      },
      (error: unknown) => onFailed(error instanceof Error ? error : new Error(String(error))),
    );
  }

  #step(from: NodeName, received: SnapshotAnnouncement, membership: Membership): void {
    this.#options.step({
      kind: 'snapshot',
      from: nodeId(from),
      to: this.#options.self,
      term: term(received.senderTerm),
      index: logIndex(received.index),
      indexTerm: term(received.term),
      membership,
    });
  }
}

const gone = 'the process that checks the snapshot ended';
const notStarted = 'the process that checks the snapshot did not start in time';

export interface SnapshotIntakeOptions {
  readonly directory: string;
  readonly cluster: string;
  readonly offer: SnapshotOffer;
  readonly incoming: IncomingSnapshot;
  /** Called once, when the snapshot is validated or has failed. */
  readonly onFinished: (finished: SnapshotFinished) => void;
}

/** Streams one snapshot from the connection to the intake process, with backpressure. */
export class SnapshotIntakeProcess implements SnapshotSink {
  readonly ended: Promise<unknown>;
  readonly #options: SnapshotIntakeOptions;
  readonly #process: Job;
  #written = 0;
  #finished = false;

  constructor(options: SnapshotIntakeOptions) {
    this.#options = options;
    this.#process = startJob(new URL('./receive-main.ts', import.meta.url), 'stockade-intake', {
      onLost: () => this.#fail(gone),
    });
    this.ended = this.#process.ended;
    const { directory, cluster, offer, incoming } = options;
    const late = setTimeout(() => this.#fail(notStarted), intakeStartMs).unref();
    this.#process.channel.call(startIntake, { directory, cluster, offer }, (response) => {
      clearTimeout(late);
      if (response.kind === 'gone') return;
      if (response.reply.reason === '') incoming.accept(this);
      else this.#fail(response.reply.reason);
    });
  }

  onChunk(bytes: Buffer): void {
    this.#process.channel.call(writeSnapshotChunk, bytes, (response) => {
      if (response.kind === 'gone' || this.#finished) return;
      if (response.reply.reason !== '') {
        this.#fail(response.reply.reason);
        return;
      }
      this.#written += bytes.length;
      this.#options.incoming.acknowledge(bytes.length);
      if (this.#written === this.#options.offer.bytes) this.#check();
    });
  }

  onClosed(reason: string): void {
    this.#fail(`the connection ended: ${reason}`);
  }

  /** Removes the generation, then ends the process. */
  discard(): void {
    this.#process.channel.call(discardIntake, undefined, () => this.#process.release());
  }

  /** Ends the process. A finished generation stays. */
  release(): void {
    this.#process.release();
  }

  #check(): void {
    this.#process.channel.call(finishIntake, undefined, (response) => {
      if (response.kind === 'reply') this.#finish(response.reply);
    });
  }

  #fail(reason: string): void {
    this.#finish({ kind: 'failed', reason });
  }

  #finish(finished: SnapshotFinished): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#options.onFinished(finished);
  }
}
