// Opens the durable log, reconciles it with the database, and creates the Raft core.

import { EventEmitter, once } from 'node:events';
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { uncommittedBytesMax } from '#base/limits.ts';
import { dataFormat } from '#base/version.ts';
import type { NodeConfig } from '#config/config.ts';
import { openConfigurationFile } from '#config/data-directory/configuration-file.ts';
import { termFloorAt } from '#config/data-directory/epoch.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { hasSegments, recordLogExists, requireLog } from '#config/data-directory/lost-log.ts';
import { chosenSettings } from '#config/recorded-settings.ts';
import {
  type ClusterSettings,
  settingsOfNewCluster,
  withSettings,
} from '#db/storage/cluster-settings.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { configurationCodec, membershipFrom } from '#protocol/configuration-codec.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import { membersOf } from '#raft/configuration.ts';
import { createRaft, type Raft } from '#raft/raft.ts';
import type { RaftStart } from '#raft/raft-state.ts';
import { type Entry, indexZero, logIndex, nodeId, term, termZero } from '#raft/types.ts';
import type { DurableLog, RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { openDurableLog } from '#replication/raft-log/open-durable-log.ts';
import { ClusterRecords } from './cluster-records.ts';
import { ConfigurationStore, withFirstSnapshot } from './configuration-store.ts';
import { firstSnapshotAppend, planRaftStart, requireLogCoversDatabase } from './raft-start.ts';

/** Heartbeat and election timeouts are counted in ticks. */
export const raftTickMs = 25;

/** `raft.electionMs` in ticks. */
export const electionTicksOf = (electionMs: number): number =>
  Math.max(4, Math.round(electionMs / raftTickMs));

/** Small enough for a slow link to deliver an append promptly. */
const appendBytesMax = 1024 * 1024;
/** Limits on the appends that one follower has not acknowledged yet. */
const inFlightMessagesMax = 256;
const inFlightBytesMax = 8 * 1024 * 1024;
/**
 * Recent entries are kept in memory for followers, for apply and for the archive, which is a second
 * behind. Older ones are read from disk.
 */
const cachedBytesWithin = (budgetBytes: number): number =>
  (budgetBytes < 2 ** 31 ? 4 : 16) * 1024 * 1024;
/**
 * How much of the cache is filled at startup, at about 1 µs per small entry. Older entries are read
 * on demand.
 */
const recentBytesMax = 512 * 1024;

export interface LogEvents {
  /** The appends up to this sequence number are on disk. */
  durable: [sequence: number];
  /** One write to the log, with its sync, took this long. */
  synced: [microseconds: number];
  /** The log ran out of disk space (true), or has space again (false). */
  diskFull: [full: boolean];
  /** The process must exit. */
  error: [error: Error];
}

/** An opened log and the core that starts from it. */
export interface Consensus {
  readonly log: DurableLog;
  readonly raft: Raft;
  /** Cluster records, from the committed one to the newest in the log. */
  readonly records: ClusterRecords;
  readonly configurations: ConfigurationStore;
  /** The state of the database as reported by the writer. */
  readonly database: OpenWriter;
}

/** What the first entry of a new cluster says about it. */
export type InitialRecord = Pick<ClusterRecord, 'members' | 'origin'> &
  Partial<Pick<ClusterRecord, 'denied'>>;

export interface ConsensusOptions {
  readonly config: NodeConfig;
  readonly identity: DirectoryIdentity;
  /** Opens the database that matches the recovered log. */
  readonly database: (log: RecoveredLog) => Promise<OpenWriter>;
  /** Set if this start creates the cluster. */
  readonly bootstrap: InitialRecord | undefined;
  /** Receives the events of the log, some of them while it is being opened. */
  readonly logEvents: EventEmitter<LogEvents>;
  readonly effects: NodeEffects;
}

/**
 * Resolves when the core's initial state is durable. The caller must close the log.
 *
 * @throws CodedError `log_damaged`, `storage_failed` when the log cannot be used
 */
export const openConsensus = async (options: ConsensusOptions): Promise<Consensus> => {
  const log = await openLog(options, options.logEvents);
  return openCore(options, log).catch(async (error: unknown) => {
    await log.close();
    throw error;
  });
};

type LogOwner = Pick<ConsensusOptions, 'config' | 'identity' | 'effects'>;

/** Whether a start may create a cluster. It creates no log. @throws as {@link openConsensus} */
export const hasEmptyLog = async (owner: LogOwner): Promise<boolean> => {
  const { config, identity, effects } = owner;
  if (!identity.hasLog && !hasSegments(config.node.data, effects.files)) return true;
  const log = await openLog(owner, new EventEmitter<LogEvents>());
  await log.close();
  return isEmpty(log.recovered);
};

/**
 * Creates a cluster whose entry 1 is a snapshot. The log must be empty, and the snapshot's
 * generation durable. Read identity.json again before {@link openConsensus} installs it.
 *
 * @param inherited the settings that the snapshot's backup records
 * @throws CodedError `disk_full`; as {@link openConsensus}
 */
export const commitFirstSnapshot = async (
  owner: LogOwner,
  initial: InitialRecord,
  inherited: ClusterSettings | undefined,
): Promise<void> => {
  const { config, identity, effects } = owner;
  const logEvents = new EventEmitter<LogEvents>();
  await using cleanUp = new AsyncDisposableStack();
  const log = cleanUp.adopt(await openLog(owner, logEvents), (opened) => opened.close());
  recordLogExists(config.node.data, identity, effects);
  const first = firstEntry(initial, config, inherited);
  if (!openConfigurationFile(config.node.data, identity, effects).write(withFirstSnapshot(first))) {
    throw new CodedError('disk_full', `${config.node.data} has no space for the first entry`, {
      hint: 'Free some space, and start this node again.',
    });
  }
  log.append(0, firstSnapshotAppend);
  await once(logEvents, 'durable');
};

/** A node that has an entry or a term already belongs to a cluster, and must not create another. */
const isEmpty = ({ lastIndex, hardState }: Pick<RaftStart, 'lastIndex' | 'hardState'>): boolean =>
  lastIndex === 0 && hardState.term === 0;

const openLog = (
  { config, identity, effects }: LogOwner,
  logEvents: EventEmitter<LogEvents>,
): Promise<DurableLog> => {
  const { data } = config.node;
  requireLog(data, identity, effects.files);
  return openDurableLog(
    { directory: join(data, 'raft'), segmentBytes: config.raft.segmentBytes, recentBytesMax },
    {
      onDurable: (sequence) => logEvents.emit('durable', sequence),
      onSynced: (microseconds) => logEvents.emit('synced', microseconds),
      onDiskFull: (full) => logEvents.emit('diskFull', full),
      onFailed: (error) => logEvents.emit('error', error),
    },
  );
};

/** {@link openConsensus} with a log that is open already, such as the simulator's. */
export const openCore = async (options: ConsensusOptions, log: DurableLog): Promise<Consensus> => {
  const { config, identity, logEvents, effects } = options;
  recordLogExists(config.node.data, identity, effects);
  const database = await options.database(log.recovered);
  const file = openConfigurationFile(config.node.data, identity, effects);
  const configurations = new ConfigurationStore(file, log.recovered, database);
  const { current } = configurations;
  const { membership, context } = configurationCodec.decode(current.data);
  requireLogCoversDatabase(log.recovered, { ...database, membership }, file.stored);
  const plan = planRaftStart(log.recovered, { ...database, membership }, current.index);
  const initial = isEmpty(plan.start) ? options.bootstrap : undefined;
  // An earlier attempt may have stored the configuration of another entry 1.
  if (initial !== undefined && configurations.isSwitched) file.write([current]);
  const start =
    initial === undefined ? plan.start : createBootstrapState(initial, config, plan.start);
  const initialAppend = initial === undefined ? plan.append : firstAppend(start);
  if (initialAppend !== undefined) {
    log.append(0, initialAppend);
    await once(logEvents, 'durable');
  }
  configurations.appended(start.configurationEntries);
  configurations.committedTo(start.hardState.commitIndex);
  const recordIndex = logIndex(Math.max(start.appliedIndex, current.index));
  const records = new ClusterRecords(recordIndex, context);
  records.appended(start.configurationEntries);
  records.committedTo(start.hardState.commitIndex);
  const raft = createRaft(
    {
      self: nodeId(identity.name),
      electionTicks: electionTicksOf(config.raft.electionMs),
      heartbeatTicks: Math.max(1, Math.round(config.raft.heartbeatMs / raftTickMs)),
      appendBytesMax,
      inFlightMessagesMax,
      inFlightBytesMax,
      uncommittedBytesMax,
      cachedBytesMax: cachedBytesWithin(config.node.memoryBytes),
      configurationCodec,
      random: (below) => effects.random.below(below),
      ...(mayBeBehind(plan.start) && {
        termFloor: termFloorAt(start.hardState.term, effects.clock.wallMs()),
      }),
    },
    start,
  );
  return { log, raft, records, configurations, database };
};

/**
 * Whether there may be other members. If this directory was restored from a copy, they may have
 * used terms that it does not know, and which it must not use again; see `termFloorAt`.
 */
const mayBeBehind = ({ membership, configurationEntries }: RaftStart): boolean =>
  membersOf(membership).length > 1 || configurationEntries.length > 0;

/**
 * The first entry of a new cluster: its members and settings, in the term of its creation. In the
 * current data format, no node takes members or users from a database that came from a backup.
 */
const firstEntry = (
  initial: InitialRecord,
  config: NodeConfig,
  inherited?: ClusterSettings,
): Entry => ({
  index: logIndex(1),
  term: term(1),
  kind: 'configuration',
  data: configurationCodec.encode({
    membership: membershipFrom({
      voters: initial.members.map(({ name }) => name).sort(),
      votersOutgoing: [],
      learners: [],
      learnersNext: [],
      autoLeave: false,
    }),
    context: withSettings(
      encodeClusterRecord({ ...noClusterRecord, ...initial, dataFormat }),
      settingsOfNewCluster(chosenSettings(config), inherited),
    ),
  }),
});

const createBootstrapState = (
  initial: InitialRecord,
  config: NodeConfig,
  start: RaftStart,
): RaftStart => {
  const entry = firstEntry(initial, config);
  return {
    ...start,
    hardState: { term: entry.term, votedFor: undefined, commitIndex: indexZero },
    compactedIndex: indexZero,
    compactedTerm: termZero,
    terms: [{ from: entry.index, term: entry.term }],
    lastIndex: entry.index,
    recentEntries: [entry],
    configurationEntries: [entry],
  };
};

const firstAppend = (start: RaftStart) => ({
  snapshot: undefined,
  truncateFrom: undefined,
  entries: start.recentEntries,
  hardState: start.hardState,
});
