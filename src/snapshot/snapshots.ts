// Connects the snapshot sender and receiver to Raft, and completes an interrupted installation.
import type { PeerGate } from '#cluster/peers/peer-gate.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import type { ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { hasGeneration, snapshotGeneration } from '#db/storage/generations.ts';
import { isNodeName, type NodeName } from '#identity/names.ts';
import { invariant } from '#invariant.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { RecoveredLog } from '#log/durable-log.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import type { Consensus } from '#replication/consensus.ts';
import type { DriverEvents, RaftDriver } from '#replication/raft-driver.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { IncomingSnapshot, SnapshotAnnouncement, Transport } from '#transport/transport.ts';
import type { OpenWriter } from '#workers/writer/writer-main.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import { SnapshotReceiver, type SnapshotRepairs } from './snapshot-receiver.ts';
import { SnapshotSender } from './snapshot-sender.ts';

export interface SnapshotsOptions {
  readonly directory: string;
  readonly identity: DirectoryIdentity;
  readonly log: Logger;
  readonly consensus: Consensus;
  readonly transport: Transport;
  readonly supervisor: WriterSupervisor;
  readonly gate: PeerGate;
  readonly driver: () => RaftDriver;
  /** The log restarts after this snapshot. The database is replaced next. */
  readonly onRestart: (snapshot: ReceivedSnapshot) => void;
  readonly repairs: SnapshotRepairs;
  readonly isQuarantined: () => boolean;
  readonly mustPreserveDatabase: () => boolean;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly onDamaged: (follower: NodeName) => void;
  readonly onFailed: (error: Error) => void;
}

type SnapshotEvents = Pick<DriverEvents, 'onSnapshotRequest' | 'onSnapshot' | 'onSnapshotDurable'>;

/** The node's snapshot transfers in both directions. */
export class Snapshots {
  /** Handlers for the consensus driver. */
  readonly events: SnapshotEvents;
  readonly #sender: SnapshotSender;
  readonly #receiver: SnapshotReceiver;
  readonly #raft: Raft;

  constructor(options: SnapshotsOptions) {
    const { consensus, identity, driver, gate, ...rest } = options;
    const { raft } = consensus;
    const sender = new SnapshotSender({
      ...rest,
      leaderTerm: () => (raft.softState.role === 'leader' ? raft.softState.term : undefined),
      onEnd: (to, sent) => {
        raft.reportSnapshot(nodeId(to), sent);
        driver().drain();
      },
    });
    const receiver = new SnapshotReceiver({
      ...rest,
      raft,
      cluster: identity.cluster,
      self: nodeId(identity.name),
      step: (message) => {
        const { from } = message;
        if (isNodeName(from) && gate.mayInstallSnapshotOf(from)) driver().step([message]);
      },
    });
    this.#raft = raft;
    this.#sender = sender;
    this.#receiver = receiver;
    this.events = {
      onSnapshotRequest: ({ to, message }) => {
        invariant(isNodeName(to), 'member ids are node names');
        sender.request(to, message.index);
      },
      onSnapshot: (snapshot) => receiver.snapshotInstalled(snapshot),
      onSnapshotDurable: () => receiver.durable(),
    };
  }

  /** The log must keep the entries after this index; undefined if no snapshot is being sent. */
  get heldIndex(): number | undefined {
    return this.#sender.heldIndex;
  }

  /** A peer offers a snapshot. */
  handleOffer(from: NodeName, snapshot: SnapshotAnnouncement, incoming: IncomingSnapshot): void {
    this.#receiver.handleOffer(from, snapshot, incoming);
  }

  /** Sends a node a snapshot of the data here, whether or not its log needs one. */
  send(to: NodeName): void {
    this.#sender.request(to, this.#raft.commitIndex);
  }

  /** Aborts all transfers and removes their files. */
  stop(): void {
    this.#sender.stop();
    this.#receiver.stop();
  }
}

/**
 * Returns the writer to start with. If the log begins after the applied index, the node stopped
 * while installing a snapshot, and that snapshot's generation is made current now.
 */
export const recoverInstallation = async (
  log: RecoveredLog,
  database: OpenWriter,
  supervisor: WriterSupervisor,
  directory: string,
  files: FileSystem,
): Promise<OpenWriter> => {
  if (log.compactedIndex <= database.appliedIndex) return database;
  const generation = snapshotGeneration(log.compactedIndex, log.compactedTerm);
  // Startup then fails, because the log and the database do not match.
  if (!hasGeneration(directory, generation, files)) return database;
  supervisor.retire();
  return supervisor.install(generation);
};
