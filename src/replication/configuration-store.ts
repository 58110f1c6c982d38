// Keeps the committed configuration (members, users, grants and the deny list) beyond the
// compaction of its log entry. In format 2 the database does that, and the writer reports it at
// startup. The switch to format 3 moves it to a file of the node, for good: from then on the writer
// neither receives nor supplies it. See "Configuration" in docs/internals/formats.md.

import { CodedError } from '#base/errors.ts';
import { dataFormat } from '#base/version.ts';
import type {
  CommittedConfiguration,
  ConfigurationStorage,
} from '#config/data-directory/configuration-file.ts';
import { rejoinAdvice } from '#db/sqlite/damage.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import { decodeClusterRecord, encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { decodeConfiguration, encodeConfiguration } from '#protocol/configuration-codec.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import { noBytes } from '#protocol/protobuf.ts';
import { emptyMembership } from '#raft/configuration.ts';
import type { Entry } from '#raft/types.ts';
import type { RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { termAt } from './raft-start.ts';

/**
 * How many earlier configurations are kept, because a snapshot is sent with the one at its index. A
 * snapshot that is older than all of them has to be made again.
 */
const historyMax = 64;

/** What the writer reports. In format 3 only the position is used. */
export type DatabaseConfiguration = Pick<
  OpenWriter,
  'appliedIndex' | 'appliedTerm' | 'membership' | 'clusterRecord'
>;

const beforeFirstEntry: CommittedConfiguration = {
  index: 0,
  term: 0,
  data: encodeConfiguration({ ...emptyMembership, context: noBytes }),
};

/**
 * The configurations that the creator of a cluster stores before its log records the first
 * snapshot: an empty one, and that of entry 1. A start takes whichever the log has reached, so a
 * crash between the two writes leaves a node without a cluster.
 */
export const withFirstSnapshot = (first: CommittedConfiguration): CommittedConfiguration[] => [
  beforeFirstEntry,
  first,
];

/** Encodes the configuration that a database of format 2 holds. */
export const encodeReported = ({
  membership,
  clusterRecord,
}: Pick<DatabaseConfiguration, 'membership' | 'clusterRecord'>): Uint8Array =>
  encodeConfiguration({ ...membership, context: Buffer.from(clusterRecord, 'base64') });

/** The cluster record in an encoded configuration. @throws CodedError `bad_request` */
export const recordIn = (data: Uint8Array): ClusterRecord => {
  const { context } = decodeConfiguration(data);
  return context.length === 0 ? noClusterRecord : decodeClusterRecord(context);
};

/** An entry that only leaves a joint configuration has no record, so the previous one stays. */
export const configurationAfter = (
  previous: CommittedConfiguration,
  { index, term, data }: Entry,
): CommittedConfiguration => {
  const next = decodeConfiguration(data);
  const { context } = next.context.length > 0 ? next : decodeConfiguration(previous.data);
  return { index, term, data: encodeConfiguration({ ...next, context }) };
};

/**
 * The configuration to start from. The log has all later ones. A stored configuration that the log
 * has not reached belongs to a snapshot that was never installed.
 *
 * @throws CodedError `log_damaged`
 */
export const startingConfiguration = (
  stored: ConfigurationStorage['stored'],
  log: RecoveredLog,
  database: DatabaseConfiguration,
): CommittedConfiguration => {
  const { appliedIndex, appliedTerm } = database;
  if (stored === undefined) {
    return { index: appliedIndex, term: appliedTerm, data: encodeReported(database) };
  }
  if (stored.length === 0 && log.compactedIndex === 0) return beforeFirstEntry;
  const inLog = stored.findLast(
    ({ index, term }) => index <= log.compactedIndex || termAt(log, index) === term,
  );
  if (inLog !== undefined) return inLog;
  // A single voter may start although its log has lost its tail (see `requireLogCoversDatabase`).
  // The database then shows how far the log had come.
  const inDatabase = stored.findLast(({ index }) => index <= appliedIndex);
  if (inDatabase !== undefined) return inDatabase;
  throw new CodedError(
    'log_damaged',
    'raft/configuration.json is missing, or the log has lost its entry: this node does not know its members and users',
    { hint: rejoinAdvice },
  );
};

/** Follows the log, and stores each committed configuration once the format is switched. */
export class ConfigurationStore {
  readonly #storage: ConfigurationStorage;
  #isSwitched: boolean;
  #current: CommittedConfiguration;
  /** Those before `#current`, oldest first. */
  #earlier: CommittedConfiguration[] = [];
  #uncommitted: Entry[] = [];
  /** The entries up to here are committed, and durable in the log. */
  #commitIndex: number;
  /** The storage lacks `#current`. In format 2: the switch is committed, and not stored yet. */
  #isDirty = false;

  /**
   * Takes over the committed part of the log. Pass the rest to `appended`.
   *
   * @throws CodedError `log_damaged`; file system errors
   */
  constructor(storage: ConfigurationStorage, log: RecoveredLog, database: DatabaseConfiguration) {
    const { appliedIndex, appliedTerm } = database;
    this.#storage = storage;
    this.#isSwitched = storage.stored !== undefined;
    this.#current = startingConfiguration(storage.stored, log, database);
    this.#commitIndex = this.#current.index;
    this.#isDirty = !this.#isSwitched && this.#hasSwitchRecord;
    this.appended(log.configurationEntries);
    // The stored commit index may lag. An applied entry is committed too, but that says something
    // about this log only if it has the same entry.
    const isAppliedInLog = termAt(log, appliedIndex) === appliedTerm;
    const committedIndex = Math.max(log.hardState.commitIndex, isAppliedInLog ? appliedIndex : 0);
    this.committedTo(Math.max(this.#commitIndex, committedIndex));
    this.#uncommitted = [];
  }

  /** Whether the data directory has format 3. It never changes back. */
  get isSwitched(): boolean {
    return this.#isSwitched;
  }

  /** The newest committed configuration. */
  get current(): CommittedConfiguration {
    return this.#current;
  }

  /** The encoded configuration at a committed entry. Undefined if it is no longer known. */
  at(index: number): Uint8Array | undefined {
    if (index > this.#commitIndex) return undefined;
    return [...this.#earlier, this.#current].findLast((known) => known.index <= index)?.data;
  }

  /** Whether an appended configuration up to `index` is not yet both committed and durable. */
  isPendingUpTo(index: number): boolean {
    return this.#uncommitted.some((entry) => entry.index <= index);
  }

  /** Call with entries as they are appended. They replace those from their first index on. */
  appended(entries: readonly Entry[]): void {
    const [first] = entries;
    if (first === undefined) return;
    while ((this.#uncommitted.at(-1)?.index ?? 0) >= first.index) this.#uncommitted.pop();
    for (const entry of entries) {
      if (entry.kind === 'configuration' && entry.index > this.#current.index) {
        this.#uncommitted.push(entry);
      }
    }
  }

  /**
   * Call when the entries up to `index` are committed and durable, before the writer gets them.
   *
   * @throws file system errors
   */
  committedTo(index: number): void {
    // After `restart`, the current configuration is that of a snapshot, which the log has not
    // durably recorded yet. If it replaced the file now, a crash would leave the old log without
    // one.
    if (index < this.#current.index) return;
    this.#commitIndex = Math.max(this.#commitIndex, index);
    let next = this.#uncommitted[0];
    while (next !== undefined && next.index <= index) {
      this.#earlier = [...this.#earlier, this.#current].slice(-historyMax);
      this.#current = configurationAfter(this.#current, next);
      this.#isDirty ||= this.#isSwitched || this.#hasSwitchRecord;
      this.#uncommitted.shift();
      next = this.#uncommitted[0];
    }
    if (this.#isDirty) this.#write([this.#current]);
  }

  /**
   * Retries a write that failed on a full disk. Returns whether the log may be compacted.
   *
   * @throws file system errors
   */
  flush(): boolean {
    const needsWrite = this.#isSwitched && this.#isDirty;
    return !needsWrite || this.#write([this.#current]);
  }

  /**
   * Stores a snapshot's configuration beside the current one, before Raft decides on the snapshot.
   * This also switches the format, because the snapshot's database has no configuration. Returns
   * false if it cannot be stored now.
   *
   * @throws file system errors
   */
  prepareSnapshot(incoming: CommittedConfiguration): boolean {
    // The previous snapshot is not durable in the log yet. This write would drop the configuration
    // from before it, which a start after a crash still needs.
    if (this.#current.index > this.#commitIndex) return false;
    const isNewer = incoming.index > this.#current.index;
    return this.#write(isNewer ? [this.#current, incoming] : [this.#current]);
  }

  /** The log restarts after a snapshot with this configuration. */
  restart(configuration: CommittedConfiguration): void {
    this.#current = configuration;
    this.#earlier = [];
    this.#uncommitted = [];
    this.#isDirty = !this.#isSwitched && this.#hasSwitchRecord;
  }

  /**
   * The data of a configuration entry for the writer. In format 3 that is only the settings, so
   * that SQL which takes over the writer finds no users or password hashes.
   */
  dataForWriter(data: Uint8Array): Uint8Array {
    if (!this.#isSwitched) return data;
    const { settings } = recordIn(data);
    const context = encodeClusterRecord({ ...noClusterRecord, ...(settings && { settings }) });
    return encodeConfiguration({ ...emptyMembership, context });
  }

  /** Whether the committed configuration says that the cluster uses format 3. */
  get #hasSwitchRecord(): boolean {
    return recordIn(this.#current.data).dataFormat === dataFormat;
  }

  /** Returns false if the disk is full. The first write that succeeds switches the format. */
  #write(configurations: readonly CommittedConfiguration[]): boolean {
    if (!this.#storage.write(configurations)) return false;
    this.#isSwitched = true;
    this.#isDirty = false;
    return true;
  }
}
