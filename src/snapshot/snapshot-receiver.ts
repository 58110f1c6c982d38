// Snapshots on a follower: one at a time from the leader, checked in a process of its own, then
// handed to consensus, which decides whether the log starts again behind it. When that is durable,
// and not before, the database in use is replaced. Meanwhile this node votes and logs as always.
import type { TakenSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { type SnapshotOffer, snapshotFormatVersion } from '#db/snapshot/snapshot-file.ts';
import type { NodeName } from '#identity/node-name.ts';
import { invariant } from '#invariant.ts';
import { type Job, startJob } from '#ipc/job.ts';
import { membershipFrom } from '#protocol/configuration-codec.ts';
import { logIndex } from '#raft/log-index.ts';
import type { Membership } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import { type NodeId, nodeId } from '#raft/node-id.ts';
import type { Raft } from '#raft/raft.ts';
import { term } from '#raft/term.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { IncomingSnapshot, SnapshotAnnouncement, SnapshotSink } from '#transport/transport.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import {
  discardIntake,
  finishIntake,
  intakeStartMs,
  type SnapshotFinished,
  startIntake,
  takeBytes,
} from './snapshot-rpc.ts';

/** Snapshots that take the place of data that is wrong, while the log stays as it is. */
export interface SnapshotRepairs {
  /** The data here differs from the others', and may be replaced now. */
  readonly isWanted: () => boolean;
  /** Entries up to here are no longer in the log. */
  readonly compactedIndex: () => number;
  readonly onTaken: (index: number) => void;
}

/** What receiving needs of the node. */
export interface SnapshotReceiverOptions {
  readonly directory: string;
  readonly cluster: string;
  readonly self: NodeId;
  readonly log: Logger;
  readonly raft: Raft;
  readonly supervisor: WriterSupervisor;
  /** Hands a message to the core and works off what it says. */
  readonly step: (message: Message) => void;
  /** The log starts again behind this snapshot; the old database is not fed any more. */
  readonly onRestart: (received: TakenSnapshot) => void;
  readonly repairs: SnapshotRepairs;
  /** What is here may be the only copy of what clients were promised: no snapshot replaces it. */
  readonly isKept: () => boolean;
  /** The new database cannot be opened: the process must end; the next start tries again. */
  readonly onFailed: (error: Error) => void;
}

const kept = 'this node has another history (alarm history_lost)';

/** See the head of this file. */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #intake: SnapshotIntakeProcess | undefined;
  /** Handed to the core. */
  #deciding: TakenSnapshot | undefined;
  /** The core has adopted it; its record is not durable yet, or the new writer not up. */
  #adopting: TakenSnapshot | undefined;

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
  }

  /** A peer offers a snapshot. */
  offered(from: NodeName, received: SnapshotAnnouncement, incoming: IncomingSnapshot): void {
    const { raft, directory, cluster, log } = this.#options;
    const refusal = this.#refusalOf(from, received);
    if (refusal !== undefined) {
      log.warn({ from, refusal }, 'a snapshot is not wanted');
      incoming.refuse(refusal);
      return;
    }
    if (received.index <= raft.commitIndex && !this.#options.repairs.isWanted()) {
      // The sender does not know yet what this node has; the answer of the core tells it.
      this.#step(from, received, raft.membership);
      incoming.taken();
      return;
    }
    log.info({ from, ...received }, 'a snapshot is received');
    const intake = new SnapshotIntakeProcess({
      directory,
      cluster,
      offer: received,
      incoming,
      onFinished: (finished) => {
        const end = this.#options.isKept() ? ({ kind: 'failed', reason: kept } as const) : finished;
        this.#finished(from, received, incoming, intake, end);
      },
    });
    this.#intake = intake;
    void intake.ended.then(() => {
      if (this.#intake === intake) this.#intake = undefined;
    });
  }

  /** The core has adopted a snapshot: a record in the log says so next. */
  restarted(snapshot: { readonly index: number }): void {
    const received = this.#deciding;
    invariant(received?.index === snapshot.index, 'the core adopts snapshots that it was handed');
    this.#adopting = received;
    // Nothing of the old database is wanted any more, and it must not be written to from now on.
    this.#options.supervisor.retire();
    this.#options.onRestart(received);
  }

  /** The record is durable: from here on every start ends with the snapshot in use. */
  durable(): void {
    const received = this.#adopting;
    invariant(received !== undefined, 'the record of a snapshot comes with a snapshot');
    this.#options.supervisor.adopt(received.generation).then(
      () => {
        this.#options.log.info(
          { index: received.index, term: received.term },
          'a snapshot is in use',
        );
        this.#adopting = undefined;
      },
      (error: unknown) => {
        this.#options.onFailed(error instanceof Error ? error : new Error(String(error)));
      },
    );
  }

  /** Gives up what is under way. */
  stop(): void {
    this.#intake?.release();
  }

  #refusalOf(from: NodeName, received: SnapshotAnnouncement): string | undefined {
    if (this.#intake !== undefined || this.#adopting !== undefined) {
      return 'another snapshot is under way here';
    }
    if (this.#options.isKept()) return kept;
    if (received.formatVersion !== snapshotFormatVersion) {
      return `this node reads snapshots of version ${snapshotFormatVersion}`;
    }
    const { term: ownTerm, leader } = this.#options.raft.softState;
    if (received.senderTerm < ownTerm) return 'it is of an earlier term';
    if (received.senderTerm === ownTerm && leader !== undefined && leader !== nodeId(from)) {
      return 'another node leads';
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
      this.#options.log.error({ from, reason: finished.reason }, 'a snapshot was not taken');
      intake.release();
      // A check that was under way may still make a generation of it.
      void intake.ended.then(() => this.#options.supervisor.removeLeftovers(false));
      incoming.refuse(finished.reason);
      return;
    }
    const { active } = finished;
    if (active.length > 0) this.#options.log.info({ active }, 'the snapshot runs these by itself');
    if (this.#mayRepair(finished)) {
      intake.release();
      incoming.taken();
      this.#repair(finished);
      return;
    }
    this.#deciding = finished;
    this.#step(from, offer, membershipFrom(finished.membership));
    this.#deciding = undefined;
    if (this.#adopting === finished) {
      intake.release();
      incoming.taken();
      return;
    }
    intake.discard();
    // Its entries came another way meanwhile, or its sender is not believed.
    if (this.#options.raft.commitIndex >= offer.index) incoming.taken();
    else incoming.refuse('it was not adopted');
  }

  /** The log holds all that follows the snapshot, so only the database changes. */
  #mayRepair({ index }: TakenSnapshot): boolean {
    const { raft, repairs } = this.#options;
    return repairs.isWanted() && index <= raft.commitIndex && index >= repairs.compactedIndex();
  }

  #repair(received: TakenSnapshot): void {
    const { supervisor, log, repairs, onFailed } = this.#options;
    this.#adopting = received;
    repairs.onTaken(received.index);
    supervisor.retire();
    supervisor.adopt(received.generation).then(
      () => {
        log.info({ index: received.index }, 'a snapshot has replaced data that differed');
        this.#adopting = undefined;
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

// One snapshot on its way into this node: its bytes go from the connection to the process that
// writes and checks them, never faster than that writes.

const gone = 'the process that checks the snapshot ended';
const notStarted = 'the process that checks the snapshot did not start in time';

/** What an intake is opened with. */
export interface SnapshotIntakeOptions {
  readonly directory: string;
  readonly cluster: string;
  readonly offer: SnapshotOffer;
  readonly incoming: IncomingSnapshot;
  /** The snapshot is whole and checked, or it is over. Called once. */
  readonly onFinished: (finished: SnapshotFinished) => void;
}

/** See the head of this file. */
export class SnapshotIntakeProcess implements SnapshotSink {
  readonly ended: Promise<unknown>;
  readonly #options: SnapshotIntakeOptions;
  readonly #process: Job;
  #written = 0;
  #finished = false;

  constructor(options: SnapshotIntakeOptions) {
    this.#options = options;
    this.#process = startJob(new URL('./intake-main.ts', import.meta.url), 'stockade-intake', {
      onLost: () => this.#fail(gone),
    });
    this.ended = this.#process.ended;
    const { directory, cluster, offer, incoming } = options;
    const late = setTimeout(() => this.#fail(notStarted), intakeStartMs).unref();
    this.#process.channel.call(startIntake, { directory, cluster, offer }, (answer) => {
      clearTimeout(late);
      if (answer.kind === 'gone') return;
      if (answer.reply.reason === '') incoming.accept(this);
      else this.#fail(answer.reply.reason);
    });
  }

  onChunk(bytes: Buffer): void {
    this.#process.channel.call(takeBytes, bytes, (answer) => {
      if (answer.kind === 'gone' || this.#finished) return;
      if (answer.reply.reason !== '') {
        this.#fail(answer.reply.reason);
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

  /** The generation is not wanted: removes it, then ends the process. */
  discard(): void {
    this.#process.channel.call(discardIntake, undefined, () => this.#process.release());
  }

  /** Ends the process; what is a generation by now stays. */
  release(): void {
    this.#process.release();
  }

  #check(): void {
    this.#process.channel.call(finishIntake, undefined, (answer) => {
      if (answer.kind === 'reply') this.#finish(answer.reply);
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
