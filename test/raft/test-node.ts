// An in-memory node: the core, a disk, a database and a driver that follows the contract in
// ready.ts. Used by unit tests, transcripts and the simulator.
import { invariant } from '#base/invariant.ts';
import { emptyMembership } from '#raft/configuration.ts';
import type { ConfigurationCodec, Membership } from '#raft/membership.ts';
import type { Message } from '#raft/message.ts';
import { createRaft, type Raft } from '#raft/raft.ts';
import type { RaftOptions, RaftStart } from '#raft/raft-state.ts';
import type { Alarm, LoadRequest, ReadState, Ready, SnapshotRequest } from '#raft/ready.ts';
import { type Entry, indexAfter, type LogIndex, logIndex, type NodeId } from '#raft/types.ts';
import { jsonCodec } from './membership-codec.ts';
import { type DiskContents, lastIndexOf, type NodeDisk, termsOf } from './memory-disk.ts';

/** The applied entries and the membership after them. */
export interface Database {
  readonly appliedIndex: LogIndex;
  readonly membership: Membership;
  readonly applied: readonly Entry[];
}

export const emptyDatabase: Database = {
  appliedIndex: logIndex(0),
  membership: emptyMembership,
  applied: [],
};

/** Callbacks for a node's output. */
export interface TestNodeHooks {
  send(message: Message): void;
  onReady?(ready: Ready): void;
  onApplied?(entry: Entry): void;
  onReadState?(readState: ReadState): void;
  onSnapshotRequest?(request: SnapshotRequest): void;
  onAlarm?(alarm: Alarm): void;
  onSnapshotInstalled?(snapshot: Database): void;
  /** Handles a load request. By default it completes immediately. */
  onLoad?(request: LoadRequest): void;
}

/** Options for starting a node. */
export interface TestNodeStart {
  readonly id: NodeId;
  readonly disk: NodeDisk;
  /** The core's initial state. By default it is derived from the disk and the database. */
  readonly raftStart?: RaftStart;
  /** Defaults to JSON. */
  readonly codec?: ConfigurationCodec;
  readonly database: Database;
  readonly options: Partial<RaftOptions>;
  readonly random: (below: number) => number;
  readonly hooks: TestNodeHooks;
}

/** A running node. */
export interface TestNode {
  readonly id: NodeId;
  readonly raft: Raft;
  readonly disk: NodeDisk;
  readonly database: Database;
  /** Processes all Readys: writes, sends and applies. */
  turn(): void;
  /**
   * Syncs the oldest writes (default 1). Returns false if there are none. Take a turn afterwards.
   */
  syncNext(count?: number): boolean;
  /** A copy of what the database holds now. */
  takeSnapshot(): Database;
  /** Stores the snapshot that accompanies a snapshot message. */
  receiveSnapshot(snapshot: Database): void;
  /** Removes applied entries from the log. */
  compact(index: LogIndex): void;
}

const defaults = {
  electionTicks: 10,
  heartbeatTicks: 2,
  appendBytesMax: 1000,
  inFlightMessagesMax: 8,
  inFlightBytesMax: 8000,
  uncommittedBytesMax: 10_000,
  cachedBytesMax: 4000,
} as const;

interface MutableDatabase {
  appliedIndex: LogIndex;
  membership: Membership;
  readonly applied: Entry[];
}

const mutableCopy = (database: Database): MutableDatabase => ({
  ...database,
  applied: [...database.applied],
});

interface PendingSync {
  readonly sequence: number;
  readonly messages: readonly Message[];
  readonly snapshot: Database | undefined;
}

/** The newest entries that fit in the cache, as recovery returns them. */
const recentEntriesOf = (contents: DiskContents, bytesMax: number): Entry[] => {
  let bytes = 0;
  const from = contents.entries.findLastIndex((entry) => {
    bytes += entry.data.length + 64;
    return bytes > bytesMax;
  });
  return contents.entries.slice(from + 1);
};

const startRaft = (start: TestNodeStart): Raft => {
  const options: RaftOptions = {
    self: start.id,
    ...defaults,
    ...start.options,
    configurationCodec: start.codec ?? jsonCodec,
    random: start.random,
  };
  return createRaft(options, start.raftStart ?? raftStartOf(start, options.cachedBytesMax));
};

/** Derives the core's initial state from a log and a database. */
const raftStartOf = ({ disk, database }: TestNodeStart, cachedBytesMax: number): RaftStart => {
  const contents = disk.durable;
  return {
    hardState: contents.hardState,
    compactedIndex: contents.compactedIndex,
    compactedTerm: contents.compactedTerm,
    terms: termsOf(contents),
    lastIndex: lastIndexOf(contents),
    recentEntries: recentEntriesOf(contents, cachedBytesMax),
    appliedIndex: database.appliedIndex,
    membership: database.membership,
    configurationEntries: contents.entries.filter(
      (entry) => entry.kind === 'configuration' && entry.index > database.appliedIndex,
    ),
  };
};

/** Starts a node from what its disk and its database hold. */
export const createTestNode = (start: TestNodeStart): TestNode => {
  const { hooks, disk } = start;
  const codec = start.codec ?? jsonCodec;
  const raft = startRaft(start);
  const snapshots = new Map<LogIndex, Database>();
  // Grows in place: a copy is made only when a snapshot is taken.
  let database = mutableCopy(start.database);
  let pendingSyncs: PendingSync[] = [];

  const applyThrough = (commitIndex: LogIndex): void => {
    while (database.appliedIndex < commitIndex) {
      const from = indexAfter(database.appliedIndex);
      const entries =
        raft.cachedEntries(from, commitIndex, 1000) ??
        disk.read(from, 1000).filter((entry) => entry.index <= commitIndex);
      invariant(entries.length > 0, 'committed entries are readable');
      for (const entry of entries) {
        invariant(entry.index === database.appliedIndex + 1, 'entries are applied in order');
        database.appliedIndex = entry.index;
        database.applied.push(entry);
        if (entry.kind === 'configuration') {
          database.membership = codec.decode(entry.data).membership;
        }
        hooks.onApplied?.(entry);
      }
      raft.applied(database.appliedIndex);
    }
  };

  const snapshotOf = (ready: Ready): Database | undefined => {
    if (ready.snapshot === undefined) return undefined;
    const snapshot = snapshots.get(ready.snapshot.index);
    invariant(snapshot !== undefined, 'a snapshot is on disk before its message is delivered');
    return snapshot;
  };

  const persist = (ready: Ready): void => {
    if (!ready.mustSync) {
      for (const message of ready.messagesAfterSync) hooks.send(message);
      return;
    }
    const { sequence } = ready;
    disk.write(ready);
    pendingSyncs.push({ sequence, messages: ready.messagesAfterSync, snapshot: snapshotOf(ready) });
  };

  return {
    id: start.id,
    raft,
    disk,
    get database() {
      return database;
    },
    turn() {
      while (raft.hasReady()) {
        const ready = raft.ready();
        hooks.onReady?.(ready);
        for (const message of ready.messagesNow) hooks.send(message);
        persist(ready);
        for (const readState of ready.readStates) hooks.onReadState?.(readState);
        for (const request of ready.snapshotRequests) hooks.onSnapshotRequest?.(request);
        for (const alarm of ready.alarms) hooks.onAlarm?.(alarm);
        applyThrough(ready.commitIndex);
        for (const load of ready.loads) {
          if (hooks.onLoad !== undefined) hooks.onLoad(load);
          else raft.loaded(disk.read(load.from, load.bytesMax));
        }
      }
    },
    syncNext(count = 1) {
      const sequence = disk.syncNext(count);
      if (sequence === undefined) return false;
      for (const { snapshot } of pendingSyncs.filter((pending) => pending.sequence <= sequence)) {
        if (snapshot === undefined) continue;
        database = mutableCopy(snapshot);
        hooks.onSnapshotInstalled?.(snapshot);
      }
      const released = pendingSyncs.filter((pending) => pending.sequence <= sequence);
      pendingSyncs = pendingSyncs.filter((pending) => pending.sequence > sequence);
      raft.durable(sequence);
      for (const { messages } of released) for (const message of messages) hooks.send(message);
      return true;
    },
    takeSnapshot: () => ({ ...database, applied: [...database.applied] }),
    receiveSnapshot(snapshot) {
      snapshots.set(snapshot.appliedIndex, snapshot);
    },
    compact(index) {
      invariant(index <= database.appliedIndex, 'only applied entries are compacted');
      disk.compact(index);
      raft.compacted(index);
    },
  };
};
