// Receives snapshots on a follower, one at a time. A child process validates each, and Raft decides
// whether to restart the log after it. The database is replaced only once that decision is durable.
// Meanwhile the node keeps voting and appending.

import { rightsOf } from '#base/confinement/rights.ts';
import { CodedError } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import { invariant } from '#base/invariant.ts';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { startLimits, watchProgress } from '#base/io/hang-detection.ts';
import { type Job, startJob, toJobError } from '#base/ipc/job.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { PeerGate } from '#cluster/peers/peer-gate.ts';
import type { CommittedConfiguration } from '#config/data-directory/configuration-file.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import type { ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { snapshotVersions } from '#db/snapshot/snapshot-file.ts';
import {
  addReceivedGeneration,
  claimPath,
  hasGeneration,
  snapshotGeneration,
} from '#db/storage/generations.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { configurationCodec } from '#protocol/configuration-codec.ts';
import { membershipProblem } from '#raft/configuration.ts';
import type { Membership } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import { type LogIndex, logIndex, nodeId, term } from '#raft/types.ts';
import { type ConfigurationStore, encodeReported } from '#replication/configuration-store.ts';
import type { LogCompactor } from '#replication/log-compactor.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { RecoveredLog } from '#replication/raft-log/durable-log.ts';
import type { Sequencer } from '#replication/sequencer.ts';
import type {
  IncomingSnapshot,
  SnapshotAnnouncement,
  SnapshotSink,
} from '#replication/transport/transport.ts';
import type { ReceiveRequest, ReceiveService } from './receive-main.ts';
import { receiveChecks } from './snapshot-checks.ts';

/** The result of receiving and validating a snapshot. A reason is for the log and the peer. */
type ReceiveResult =
  | ({ readonly kind: 'complete' } & ReceivedSnapshot)
  | { readonly kind: 'failed'; readonly reason: string };

/** A validated snapshot, and the configuration at its last entry. */
interface Candidate {
  readonly received: ReceivedSnapshot;
  readonly configuration: CommittedConfiguration;
}

export interface SnapshotReceiverOptions {
  readonly directory: string;
  readonly identity: Pick<DirectoryIdentity, 'cluster' | 'name'>;
  readonly raft: Raft;
  readonly driver: Pick<RaftDriver, 'on' | 'step'>;
  readonly gate: Pick<PeerGate, 'mayInstallSnapshotOf'>;
  readonly members: Pick<Members, 'restart'>;
  readonly configurations: Pick<
    ConfigurationStore,
    'isSwitched' | 'isPendingUpTo' | 'prepareSnapshot' | 'restart'
  >;
  readonly supervisor: WriterSupervisor;
  readonly sequencer: Pick<Sequencer, 'outcomesUnknown'>;
  readonly compactor: Pick<LogCompactor, 'compactedIndex'>;
  /** See cluster/consistency/consistency-checker.ts. */
  readonly checker: {
    /** The local data may be the only copy of acknowledged writes, and must not be replaced. */
    readonly hasLostHistory: boolean;
    wantsSnapshot(index: number): boolean;
    onSnapshotOffered(from: string, to: string, index: number): void;
    onSnapshotAccepted(index: number): void;
  };
  readonly log: Logger;
  /** The new database cannot be opened. The process must exit; the next start retries. */
  readonly onFatal: (error: Error) => void;
}

const notInstalledReason = 'the snapshot was not installed';
const historyConflictReason = 'this node has a conflicting history (alarm history_lost)';

/** The node decodes it on installation, when it is too late to refuse. */
const isValidConfiguration = (data: Uint8Array | undefined): boolean => {
  if (data === undefined) return false;
  try {
    const { membership, context } = configurationCodec.decode(data);
    decodeClusterRecord(context);
    return membershipProblem(membership) === undefined;
  } catch (error) {
    if (error instanceof CodedError) return false;
    throw error;
  }
};

/** Accepts, validates and installs the snapshots that peers offer. */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #transfer: ReceiveProcess | undefined;
  /** The snapshot that Raft is deciding on. */
  #deciding: Candidate | undefined;
  /** Accepted by Raft, and waiting for its log record or the new writer. */
  #installing: ReceivedSnapshot | undefined;

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
    options.driver.on('snapshot', (index) => this.#onLogRestarts(index));
    // From here on, any restart completes the installation.
    options.driver.on('snapshotDurable', () => this.#install('snapshot installed'));
  }

  /** A peer offers a snapshot. */
  handleOffer(from: NodeName, offer: SnapshotAnnouncement, incoming: IncomingSnapshot): void {
    const { raft, directory, identity, checker, log } = this.#options;
    const refusal = this.#refusalOf(from, offer);
    if (refusal !== undefined) {
      log.warn({ from, refusal }, 'snapshot offer refused');
      incoming.refuse(refusal);
      return;
    }
    if (offer.index <= raft.commitIndex && !checker.wantsSnapshot(offer.index)) {
      // The sender's view of this node is stale. Raft's response corrects it.
      this.#step(from, offer, raft.membership);
      incoming.complete();
      return;
    }
    const { configuration, ...file } = offer;
    log.info({ from, ...file }, 'receiving a snapshot');
    checker.onSnapshotOffered(from, identity.name, offer.index);
    const transfer = new ReceiveProcess({
      directory,
      cluster: identity.cluster,
      offer: file,
      hasConfiguration: configuration !== undefined,
      incoming,
      onFinished: (result) => {
        const finalResult = checker.hasLostHistory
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

  /** Aborts the current transfer. */
  stop(): void {
    this.#transfer?.release();
  }

  #refusalOf(from: NodeName, offer: SnapshotAnnouncement): string | undefined {
    if (this.#transfer !== undefined || this.#installing !== undefined) {
      return 'another snapshot is being received';
    }
    if (this.#options.checker.hasLostHistory) return historyConflictReason;
    const formatProblem = this.#formatProblem(offer);
    if (formatProblem !== undefined) return formatProblem;
    const { term: ownTerm, leader } = this.#options.raft.softState;
    if (offer.senderTerm < ownTerm) return 'the sender is in an earlier term';
    if (offer.senderTerm === ownTerm && leader !== undefined && leader !== nodeId(from)) {
      return 'the sender is not the leader';
    }
    return undefined;
  }

  #formatProblem({ formatVersion, configuration }: SnapshotAnnouncement): string | undefined {
    const { inDatabase, inOffer } = snapshotVersions;
    if (formatVersion === inOffer) {
      return isValidConfiguration(configuration) ? undefined : 'its configuration cannot be read';
    }
    if (formatVersion !== inDatabase || configuration !== undefined) {
      return `this node supports only snapshots of version ${inDatabase} and ${inOffer}`;
    }
    const { isSwitched } = this.#options.configurations;
    return isSwitched ? 'this node no longer takes members and users from a database' : undefined;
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
      this.#discard(transfer);
      incoming.refuse(result.reason);
      return;
    }
    const { active } = result;
    if (active.length > 0)
      this.#options.log.info({ active }, 'snapshot has triggers, views or virtual tables');
    const refusal = this.#prepare(from, offer);
    if (refusal !== undefined) {
      this.#discard(transfer);
      incoming.refuse(refusal);
      return;
    }
    if (this.#mayRepair(result)) {
      transfer.release();
      incoming.complete();
      this.#retireDatabase(result);
      this.#install('a snapshot replaced the database');
      return;
    }
    const data = offer.configuration ?? encodeReported(result);
    const configuration = { index: offer.index, term: offer.term, data };
    this.#deciding = { received: result, configuration };
    this.#step(from, offer, configurationCodec.decode(data).membership);
    this.#deciding = undefined;
    if (this.#installing === result) {
      transfer.release();
      incoming.complete();
      return;
    }
    this.#discard(transfer);
    // Either the entries arrived meanwhile, or the sender was rejected.
    if (this.#options.raft.commitIndex >= offer.index) incoming.complete();
    else incoming.refuse(notInstalledReason);
  }

  /** Stores the configuration of the offer, if any. Returns why the snapshot cannot be used. */
  #prepare(from: NodeName, offer: SnapshotAnnouncement): string | undefined {
    const { gate, configurations } = this.#options;
    const { index, term, configuration: data } = offer;
    // The format may have been switched during the transfer.
    if (data === undefined) return this.#formatProblem(offer);
    if (!gate.mayInstallSnapshotOf(from)) return notInstalledReason;
    if (configurations.prepareSnapshot({ index, term, data })) return undefined;
    return 'its configuration cannot be stored; the disk may be full';
  }

  #discard(transfer: ReceiveProcess): void {
    transfer.release();
    // The generation is claimed until then.
    void transfer.exited.then(() => this.#options.supervisor.removeLeftovers(false));
  }

  /** The log holds all that follows the snapshot, so only the database changes. */
  #mayRepair({ index }: ReceivedSnapshot): boolean {
    const { raft, checker, compactor, configurations } = this.#options;
    // After a crash, the log would restart after the database, and skip that configuration.
    if (configurations.isPendingUpTo(index)) return false;
    const isInLog = index >= compactor.compactedIndex && index <= raft.commitIndex;
    return isInLog && checker.wantsSnapshot(index);
  }

  /** Raft has accepted the snapshot, and is about to record that in the log. */
  #onLogRestarts(index: LogIndex): void {
    const { configurations, members } = this.#options;
    const candidate = this.#deciding;
    invariant(candidate?.received.index === index, 'Raft accepts only the snapshot it was offered');
    this.#retireDatabase(candidate.received);
    configurations.restart(candidate.configuration);
    members.restart(index, configurationCodec.decode(candidate.configuration.data).context);
  }

  /** The old database must not be written to from now on. */
  #retireDatabase(received: ReceivedSnapshot): void {
    const { supervisor, sequencer, checker } = this.#options;
    this.#installing = received;
    checker.onSnapshotAccepted(received.index);
    sequencer.outcomesUnknown(received.index);
    supervisor.retire();
  }

  #install(message: string): void {
    const { supervisor, log, onFatal } = this.#options;
    invariant(this.#installing !== undefined, 'a snapshot installation must be in progress');
    const { generation, index, term } = this.#installing;
    supervisor.install(generation).then(() => {
      log.info({ index, term }, message);
      this.#installing = undefined;
    }, onFatal);
  }

  #step(from: NodeName, offer: SnapshotAnnouncement, membership: Membership): void {
    const { gate, driver, identity } = this.#options;
    if (!gate.mayInstallSnapshotOf(from)) return;
    const message: Message = {
      kind: 'snapshot',
      from: nodeId(from),
      to: nodeId(identity.name),
      term: term(offer.senderTerm),
      index: logIndex(offer.index),
      indexTerm: term(offer.term),
      membership,
    };
    driver.step([message]);
  }
}

/**
 * Returns the database to start with. If the log begins after its applied index, the node stopped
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

const exitedReason = 'the process that receives the snapshot exited';
const hungReason = 'the process that receives the snapshot hung while it started';

export interface ReceiveProcessOptions extends ReceiveRequest {
  readonly incoming: IncomingSnapshot;
  /** Called once, when the snapshot is validated or has failed. */
  readonly onFinished: (result: ReceiveResult) => void;
}

/** Streams one snapshot from the connection to a child process, with backpressure. */
export class ReceiveProcess implements SnapshotSink {
  /** Resolves after `release`, when the process has exited and its claim is removed. */
  readonly exited: Promise<unknown>;
  readonly #options: ReceiveProcessOptions;
  readonly #process: Job<ReceiveService>;
  readonly #released = Promise.withResolvers<void>();
  #writtenBytes = 0;
  #finished = false;

  constructor(options: ReceiveProcessOptions) {
    this.#options = options;
    this.#process = startJob(
      new URL('./receive-main.ts', import.meta.url),
      'stockade-snapshot-receive',
      {
        checks: receiveChecks,
        rights: rightsOf.snapshotReceiver(options.directory),
        onLost: (invalid) => this.#fail(invalid?.message ?? exitedReason),
      },
    );
    this.exited = Promise.all([this.#process.exited, this.#released.promise]).then(() =>
      this.#removeClaim(),
    );
    this.#watch(this.#start());
  }

  onChunk(bytes: Buffer): void {
    this.#watch(this.#write(bytes));
  }

  onClosed(reason: string): void {
    this.#fail(`the connection was closed: ${reason}`);
  }

  /** Stops the process. A finished generation stays on disk. */
  release(): void {
    this.#finished = true;
    this.#released.resolve();
    this.#process.release();
  }

  async #start(): Promise<void> {
    const { directory, cluster, offer, hasConfiguration, incoming } = this.#options;
    // A process that hangs would block other snapshots.
    const stopWatching = watchProgress(this.#process.pid, startLimits, () =>
      this.#fail(hungReason),
    );
    await this.#process.calls
      .start({ directory, cluster, offer, hasConfiguration })
      .finally(stopWatching);
    incoming.accept(this);
  }

  async #write(bytes: Buffer): Promise<void> {
    await this.#process.calls.write(bytes);
    if (this.#finished) return;
    this.#writtenBytes += bytes.length;
    this.#options.incoming.acknowledge(bytes.length);
    if (this.#writtenBytes !== this.#options.offer.bytes) return;
    const checked = await this.#process.calls.finish();
    const { index, term } = this.#options.offer;
    if (checked.index !== index || checked.term !== term) {
      this.#process.channel.reject('another position than that of the offer');
      return;
    }
    // An open file would let it write to the installed database.
    this.#process.kill();
    this.#process.release();
    await this.#process.exited;
    if (!this.#finished) this.#finish(this.#addGeneration(checked));
  }

  #removeClaim(): void {
    const { directory, offer } = this.#options;
    try {
      systemFiles.remove(claimPath(directory, snapshotGeneration(offer.index, offer.term)));
    } catch {
      // There is none, or the next transfer or start removes it.
    }
  }

  #addGeneration(checked: ReceivedSnapshot): ReceiveResult {
    const { directory, offer } = this.#options;
    const generation = snapshotGeneration(offer.index, offer.term);
    try {
      addReceivedGeneration(directory, generation, systemFiles);
      return { kind: 'complete', ...checked, generation };
    } catch (error) {
      return { kind: 'failed', reason: toJobError(error).message };
    }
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
