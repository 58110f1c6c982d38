// Stands in for the write path and the snapshots, which need SQLite. A leader has one write in
// flight, as the sequencer has one batch, and takes it only if the real disk monitor allows that.
import { EventEmitter } from 'node:events';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import { configurationCodec } from '#protocol/configuration-codec.ts';
import { emptyMembership } from '#raft/configuration.ts';
import type { Snapshot } from '#raft/message.ts';
import type { SnapshotRequest } from '#raft/ready.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import type { Consensus } from '#replication/consensus.ts';
import type { ConnectedRaft } from '#server/connect-raft.ts';
import type { Machine } from './machine.ts';
import { applyEntry, commands, type Database, type Volume } from './volume.ts';
import type { World } from './world.ts';

export type Statement = keyof typeof commands;

/** Finishes the installation of a snapshot. In format 3 the node reads only the position. */
export const openDatabase = (volume: Volume): OpenWriter => {
  const { compactedIndex } = volume.log.durable;
  if (compactedIndex > volume.database.appliedIndex) install(volume, compactedIndex);
  const { appliedIndex, appliedTerm } = volume.database;
  const state: Partial<OpenWriter> = {
    appliedIndex,
    appliedTerm,
    membership: emptyMembership,
    clusterRecord: '',
  };
  return state as OpenWriter;
};

const install = (volume: Volume, index: number): void => {
  volume.database = volume.snapshots.get(index) ?? volume.database;
  volume.checkpoint = volume.database;
};

interface Offer {
  readonly sender: Machine;
  readonly message: Snapshot;
  readonly database: Database;
  readonly configuration: Uint8Array;
}

export class ModelDatabase extends EventEmitter<{ applied: [entries: readonly Entry[]] }> {
  readonly #world: World;
  readonly #machine: Machine;
  readonly #consensus: Consensus;
  readonly #connected: ConnectedRaft;
  #commitIndex: number;
  #applyingSinceMs: number | undefined;
  #pausedSinceMs: number | undefined;
  #write:
    | { readonly index: number; readonly term: number; readonly statement: Statement }
    | undefined;
  #offer: Offer | undefined;
  #sendingCount = 0;

  constructor(world: World, machine: Machine, consensus: Consensus, connected: ConnectedRaft) {
    super();
    const { raft, driver } = connected;
    this.#world = world;
    this.#machine = machine;
    this.#consensus = consensus;
    this.#connected = connected;
    this.#commitIndex = raft.commitIndex;
    driver.on('commit', (index) => {
      this.#commitIndex = index;
      this.#applySoon();
    });
    driver.on('role', () => this.outcomesUnknown());
    driver.on('snapshotRequest', (request) => void this.#sendSnapshot(request));
    driver.on('snapshot', () => this.#restartConfiguration());
    driver.on('snapshotDurable', () => {
      const { volume } = machine;
      install(volume, volume.log.durable.compactedIndex);
      raft.applied(logIndex(volume.database.appliedIndex));
      world.counts.snapshots += 1;
    });
    this.#applySoon();
  }

  get applyingMs(): number {
    return this.#msSince(this.#applyingSinceMs);
  }

  get isReady(): boolean {
    return this.#write === undefined && this.#pausedSinceMs === undefined;
  }

  get mayTransfer(): boolean {
    const { transactionBlockMs } = this.#machine.config.db;
    return this.#write === undefined || this.#msSince(this.#pausedSinceMs) >= transactionBlockMs;
  }

  pause(): void {
    this.#pausedSinceMs = this.#world.scheduler.nowMs;
  }

  resume(): void {
    this.#pausedSinceMs = undefined;
  }

  outcomesUnknown(): void {
    this.#write = undefined;
  }

  write(statement: Statement): void {
    const { raft, driver } = this.#connected;
    const proposed = raft.propose(commands[statement]);
    if (proposed.kind !== 'refused') this.#write = { ...proposed, statement };
    driver.drain();
  }

  /** Drops all applied entries from the log, unless a snapshot that is being sent needs them. */
  compact(): void {
    const { raft, log } = this.#consensus;
    const { volume } = this.#machine;
    const index = logIndex(volume.database.appliedIndex);
    if (this.#sendingCount > 0 || index <= volume.log.written.compactedIndex) return;
    volume.checkpoint = volume.database;
    log.compact(index);
    raft.compacted(index);
  }

  #msSince(ms: number | undefined): number {
    return ms === undefined ? 0 : this.#world.scheduler.nowMs - ms;
  }

  #applySoon(): void {
    if (this.#applyingSinceMs !== undefined) return;
    this.#applyingSinceMs = this.#world.scheduler.nowMs;
    setImmediate(() => this.#apply());
  }

  #apply(): void {
    const { checks, invariants } = this.#world;
    const { id, volume, hasHungWriter } = this.#machine;
    const { raft, driver } = this.#connected;
    const { compactedIndex, entries } = volume.log.durable;
    const [from, to] = [volume.database.appliedIndex, this.#commitIndex];
    if (from < to && (hasHungWriter || volume.isHung)) {
      setTimeout(() => this.#apply(), 250);
      return;
    }
    this.#applyingSinceMs = undefined;
    if (from >= to) return;
    const applied = entries.slice(from - compactedIndex, to - compactedIndex);
    for (const entry of applied) {
      checks.onApplied({ id, raft, disk: volume.log }, entry);
      volume.database = applyEntry(volume.database, entry);
      if (this.#write?.index !== entry.index || this.#write.term !== entry.term) continue;
      invariants.onAcknowledged(this.#write.statement);
      this.#write = undefined;
    }
    raft.applied(logIndex(to));
    this.emit('applied', applied);
    driver.drain();
  }

  async #sendSnapshot({ to, message: requested }: SnapshotRequest): Promise<void> {
    const { scheduler, random, machines, network } = this.#world;
    const { raft, driver, peers } = this.#connected;
    const sender = this.#machine;
    const { database } = sender.volume;
    const configuration = this.#consensus.configurations.at(database.appliedIndex);
    this.#sendingCount += 1;
    await scheduler.sleep(100 + random.below(random.pick([200, 5000])));
    const receiver = machines.get(to)?.node;
    let isSent = false;
    if (
      configuration &&
      receiver &&
      peers.transport.isUp(to) &&
      network.isOpen(sender, receiver.machine)
    ) {
      const { membership } = configurationCodec.decode(configuration);
      const position = {
        index: logIndex(database.appliedIndex),
        indexTerm: term(database.appliedTerm),
      };
      const message = { ...requested, ...position, membership };
      scheduler.after(receiver.process, 0, () => {
        isSent = receiver.database.#receiveSnapshot({ sender, message, database, configuration });
      });
    }
    await scheduler.sleep(1);
    this.#sendingCount -= 1;
    raft.reportSnapshot(to, isSent);
    driver.drain();
  }

  /** The steps of cluster/snapshot/snapshot-receiver.ts. Returns whether it was accepted. */
  #receiveSnapshot(offer: Offer): boolean {
    const { raft, driver, peers } = this.#connected;
    const { volume } = this.#machine;
    const { sender, message, database, configuration: data } = offer;
    const { index, indexTerm } = message;
    if (volume.isHung || volume.freeBytes < database.fileBytes - volume.database.fileBytes)
      return false;
    if (!peers.gate.allowsMessage(sender.member, 'snapshotOffer', message.term)) return false;
    if (message.term < raft.softState.term || !peers.gate.mayInstallSnapshotOf(sender.member.name))
      return false;
    if (index > raft.commitIndex) {
      if (!this.#consensus.configurations.prepareSnapshot({ index, term: indexTerm, data }))
        return false;
      volume.snapshots.set(index, database);
    }
    this.#offer = offer;
    driver.step([message]);
    return raft.commitIndex >= index;
  }

  #restartConfiguration(): void {
    if (this.#offer === undefined) return;
    const { message, configuration: data } = this.#offer;
    this.#consensus.configurations.restart({ index: message.index, term: message.indexTerm, data });
    this.#connected.members.restart(message.index, configurationCodec.decode(data).context);
  }
}
