// Opens the writer: locks the data directory, opens the current generation, verifies its settings
// and raises the epoch. Everything is synchronous and runs in the writer process.

import { basename, dirname } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { Random } from '#base/io/random.ts';
import { rowsMax, writerResultBytesMax } from '#base/limits.ts';
import { disableUnlistedRanks } from '#db/authorizer/extension-rules.ts';
import { clearChanges } from '#db/changes/change-store.ts';
import { type CaptureSettings, type OpenCapture, openCapture } from '#db/changes/open-capture.ts';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { ownEngine } from '#db/determinism/engine-fingerprint.ts';
import { currentSqlite } from '#db/extensions/binding.ts';
import { forgetPatterns } from '#db/extensions/regexp.ts';
import { createLoadTable } from '#db/load/load-store.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import { type ClusterSettings, openSettings } from '#db/storage/cluster-settings.ts';
import {
  applySettings,
  checkSqliteVersion,
  clusterPragmas,
  writerSettings,
} from '#db/storage/connection-settings.ts';
import { acquireDataLock, type DataLock } from '#db/storage/data-lock.ts';
import {
  currentDatabaseFiles,
  type DatabasePaths,
  firstGeneration,
  generationsDirectory,
  prepareDatabaseFiles,
  reusableBytesOf,
} from '#db/storage/database-files.ts';
import { hasOtherGenerations, makeCurrent, removeLeftovers } from '#db/storage/generations.ts';
import {
  clusterKey,
  configurationKey,
  createMetadataTables,
  PositionStore,
  readMaintenanceTimes,
} from '#db/storage/position.ts';
import { readQuarantine } from '#db/storage/quarantine-mark.ts';
import { RetiredDatabases } from '#db/storage/retired-databases.ts';
import {
  refuseCorruptWal,
  refuseTruncatedFile,
  resetWalIndex,
} from '#db/storage/startup-checks.ts';
import {
  overwriteConfiguration,
  removePlaceholder,
  storedConfiguration,
} from '#db/storage/stored-configuration.ts';
import { useStoredSqlite } from '#db/storage/stored-sqlite.ts';
import {
  type BackgroundCheckpointer,
  busyTimeoutMs,
  resyncWal,
  WriteAheadLog,
} from '#db/storage/write-ahead-log.ts';
import { createIdempotencyTables } from './idempotency.ts';
import { Leader } from './leader.ts';
import { Marker } from './marker.ts';
import { eraseChanges, findRemnants } from './remnants.ts';
import type { KeptWrite } from './session.ts';
import { StateMachine } from './state-machine.ts';
import type { AppliedBatch, WriteBatch, Writer, WriterEngine } from './writer.ts';

export interface WriterOptions {
  /** Created if missing. */
  readonly dataDirectory: string;
  /** The cluster id, which the first writer stores and later ones verify. */
  readonly cluster?: string;
  /** A generation to make current first, when a snapshot is installed. */
  readonly generation?: string;
  /**
   * The configured foreign key enforcement, which must match the cluster's. Without it, the
   * database follows its record. A new one has the keys off until an entry brings the settings.
   */
  readonly foreignKeys?: boolean | undefined;
  /** The entries come from a store, not from the cluster's log, and may be forged. */
  readonly isRestoring?: boolean;
  /** For an undo. The writer keeps the writes of the last command that it ran in this list. */
  readonly keptWrites?: KeptWrite[] | undefined;
  /** Enables change capture. */
  readonly changes?: CaptureSettings;
  /** Creates the background checkpointer. Without one, writes wait for every checkpoint. */
  readonly checkpointer?: (paths: DatabasePaths) => BackgroundCheckpointer;
  /** Rows and bytes of one request's results (defaults: limits.ts). */
  readonly rowsMax?: number;
  readonly bytesMax?: number;
  readonly files: FileSystem;
  readonly random: Random;
  /** For durations. Cluster time and the value of 'now' come with each request. */
  readonly clock: Clock;
}

const requireCluster = (store: PositionStore, cluster: string | undefined): void => {
  if (cluster === undefined) return;
  const stored = store.readValue(clusterKey);
  if (stored === null) store.writeValue(clusterKey, cluster);
  else if (stored !== cluster) {
    throw new CodedError('data_directory_foreign', 'the database belongs to another cluster', {
      hint: 'Check that db/ was not copied from elsewhere; an empty directory can join the cluster.',
    });
  }
};

/** The state of a writer that has fenced its predecessors. */
interface Claim {
  readonly store: PositionStore;
  readonly epoch: number;
  readonly settings: ClusterSettings;
}

/** Creates the internal tables and raises the epoch, in one transaction. */
const claimDatabase = (engine: Engine, { cluster, foreignKeys }: WriterOptions): Claim => {
  engine.execute('BEGIN IMMEDIATE');
  createMetadataTables(engine);
  createLoadTable(engine);
  createIdempotencyTables(engine);
  const store = new PositionStore(engine);
  requireCluster(store, cluster);
  const settings = openSettings(store, foreignKeys);
  const epoch = store.raiseEpoch();
  engine.execute('COMMIT');
  return { store, epoch, settings };
};

interface OpenGeneration {
  readonly engine: Engine;
  readonly machine: StateMachine;
  readonly leader: Leader;
  readonly store: PositionStore;
  readonly writeAheadLog: WriteAheadLog;
  readonly capture: OpenCapture | undefined;
  close(): void;
}

const usedBytesOf = ({ engine, machine }: OpenGeneration): number => {
  const pragma = (name: string): number => Number(engine.value(`PRAGMA ${name}`));
  const internalBytes = machine.loads.bytes + machine.idempotency.bytes;
  return Math.max(
    0,
    pragma('page_count') * pragma('page_size') - reusableBytesOf(engine) - internalBytes,
  );
};

const openGeneration = (
  engine: Engine,
  writeAheadLog: WriteAheadLog,
  paths: DatabasePaths,
  options: WriterOptions,
): OpenGeneration => {
  checkSqliteVersion(engine);
  applySettings(engine, writerSettings);
  const { store, epoch, settings } = claimDatabase(engine, options);
  applySettings(engine, clusterPragmas(settings));
  // Opening has created the -wal file, whose directory entry must be durable.
  options.files.syncDirectory(dirname(paths.writeAheadLog));
  const functions = defineDeterministicFunctions(engine);
  if (options.isRestoring === true) disableUnlistedRanks(engine);
  const { bytesMax = writerResultBytesMax } = options;
  const limits = {
    rowsMax: options.rowsMax ?? rowsMax,
    ...(bytesMax < writerResultBytesMax ? { bytesMax } : writerBytesLimit),
  };
  const machine = new StateMachine({
    engine,
    engineId: ownEngine().id,
    store,
    functions,
    epoch,
    foreignKeys: options.foreignKeys,
    limits,
    effects: options,
    keptWrites: options.keptWrites,
    oneByOne: options.changes !== undefined,
    nowMs: () => options.clock.monotonicMs(),
  });
  const capture =
    options.changes === undefined
      ? undefined
      : openCapture(options.changes, paths, machine.position.index, options);
  const marker = new Marker(options.dataDirectory);
  marker.write(0);
  return {
    engine,
    machine,
    leader: new Leader(machine, marker, options.clock),
    store,
    writeAheadLog,
    capture,
    close: () => {
      // A failed batch may have committed some entries.
      capture?.follow();
      capture?.sync();
      marker.close();
      functions[Symbol.dispose]();
      writeAheadLog.settle();
      engine.close();
      // After the connection, because closing a database file drops SQLite's locks on it.
      capture?.close();
      writeAheadLog.close();
    },
  };
};

const openCurrent = (options: WriterOptions): OpenGeneration => {
  const paths = currentDatabaseFiles(options.dataDirectory, options.files);
  // The previous writer may not have synced its changes, including CURRENT.
  options.files.syncDirectory(generationsDirectory(options.dataDirectory));
  refuseTruncatedFile(paths, basename(dirname(paths.database)) === firstGeneration, options.files);
  resyncWal(paths.writeAheadLog, options.files);
  refuseCorruptWal(paths, options.files);
  resetWalIndex(paths.database, options.files);
  useStoredSqlite(options.dataDirectory, options.files);
  const engine = openEngine(paths.database, { readonly: false, busyTimeoutMs });
  const nowMs = (): number => options.clock.monotonicMs();
  // Capture reads old page versions, which a background checkpoint could overwrite.
  const checkpointer = options.changes === undefined ? options.checkpointer?.(paths) : undefined;
  const writeAheadLog = new WriteAheadLog(
    engine,
    paths.writeAheadLog,
    options.files,
    nowMs,
    checkpointer,
  );
  try {
    return openGeneration(engine, writeAheadLog, paths, options);
  } catch (thrown) {
    engine.close();
    writeAheadLog.close();
    throw thrown;
  }
};

/** Erases the configuration from a database and its WAL. Returns false if that has to wait. */
const eraseFrom = (generation: OpenGeneration): boolean => {
  const { engine, store, machine, leader, writeAheadLog, capture } = generation;
  if (!leader.isIdle) return false;
  const stored = store.readValue(configurationKey);
  if (stored === null) return true;
  if (stored instanceof Uint8Array) {
    machine.commitNoOp(() => overwriteConfiguration(engine, store));
    capture?.follow();
  }
  if (!writeAheadLog.truncate(() => capture?.sync())) return false;
  machine.commitNoOp(() => removePlaceholder(engine));
  capture?.follow();
  capture?.sync();
  return true;
};

/**
 * Work that took this long is synced before the response. If it had to be applied again after a
 * power failure, reads would not wait for it.
 */
const syncThresholdMs = 1000;

const writerEngine = (): WriterEngine => {
  const { id, fingerprint } = ownEngine();
  return { sqlite: currentSqlite(), engineId: id, fingerprint };
};

/** The writer on whichever generation is the current one. */
const createWriter = (options: WriterOptions, lock: DataLock): Writer => {
  const { dataDirectory, files } = options;
  let current = openCurrent(options);
  let vacuumsSkipped = 0;
  const retired = new RetiredDatabases(dataDirectory, files, () => options.clock.monotonicMs());
  /** Time spent on what the next commit stores. */
  let workMs = 0;
  const timed = <Result>(work: () => Result): Result => {
    const startedMs = options.clock.monotonicMs();
    const result = work();
    workMs += options.clock.monotonicMs() - startedMs;
    return result;
  };
  /** After a load, a vacuum or a switch of SQLite, the database is opened again for the rest. */
  const apply: Writer['apply'] = (entries, mustPause) => {
    const batch = timed(() => current.machine.apply(entries, mustPause));
    if (workMs > syncThresholdMs) current.writeAheadLog.sync();
    workMs = 0;
    current.capture?.follow();
    if (!batch.replaced) return batch;
    vacuumsSkipped += current.machine.vacuumsSkipped;
    const before = currentSqlite();
    current.close();
    current = openCurrent(options);
    const switched = currentSqlite() === before ? batch : { ...batch, switchedTo: writerEngine() };
    const rest = entries.filter(({ index }) => index > batch.appliedIndex);
    return joinBatches(switched, apply(rest, mustPause));
  };
  const beforeCheckpoint = (): void => current.capture?.sync();
  /** Restarts the WAL now, because after a crash capture cannot resume in a WAL it has not seen. */
  const restartWal = (): void => {
    current.machine.commitNoOp();
    current.capture?.follow();
    current.capture?.sync();
  };
  let erasure: 'not-requested' | 'pending' | 'done' = 'not-requested';
  const continueErasure = (): void => {
    if (erasure === 'pending' && eraseFrom(current)) erasure = 'done';
  };
  return {
    get state() {
      const { index, term, schemaIndex, clusterTimeMs, chain } = current.machine.position;
      return {
        appliedIndex: index,
        appliedTerm: term,
        schemaIndex,
        clusterTimeMs,
        ...writerEngine(),
        outcomeChain: chain,
        ...storedConfiguration(current.store),
      };
    },
    apply: (entries, mustPause) => {
      current.leader.rollback();
      const next = current.machine.position.index + 1;
      invariant(
        current.machine.blocked !== undefined ||
          entries.every(({ index }, at) => index === next + at),
        'entries are applied in order',
      );
      return apply(entries, mustPause);
    },
    execute: ((batch: WriteBatch) =>
      timed(() => current.leader.execute(batch))) as Writer['execute'],
    commit: () => apply(current.leader.takeEntries()),
    rollback: () => current.leader.rollback(),
    beginHeld: (begin) => current.leader.beginHeld(begin),
    stepHeld: (step) => timed(() => current.leader.stepHeld(step)),
    finishHeld: (finish) => current.leader.finishHeld(finish),
    usedBytes: () => usedBytesOf(current),
    reusableBytes: () => reusableBytesOf(current.engine),
    maintained: () => ({
      lastMs: readMaintenanceTimes(current.store),
      vacuumsSkipped: vacuumsSkipped + current.machine.vacuumsSkipped,
    }),
    eraseConfiguration: () => {
      if (erasure === 'not-requested') erasure = 'pending';
      continueErasure();
      return erasure === 'done' && !hasOtherGenerations(dataDirectory, files);
    },
    noteHighWater: (index) => current.capture?.noteHighWater(index),
    get captured() {
      return current.capture?.metrics();
    },
    get isIdle() {
      return current.leader.isIdle;
    },
    emptyCaches: () => {
      current.machine.runner.texts.invalidatePrepared();
      forgetPatterns();
    },
    get needsMaintenance() {
      return !retired.isEmpty || current.writeAheadLog.isLarge;
    },
    maintain: () => {
      continueErasure();
      retired.step();
      return current.leader.isIdle && current.writeAheadLog.maintain(beforeCheckpoint, restartWal);
    },
    durableIndex: () => {
      // What is committed is in the WAL before this, so syncing the WAL makes all of it durable.
      const { index } = current.machine.position;
      current.writeAheadLog.sync();
      return index;
    },
    removeLeftovers: (temporary) => {
      removeLeftovers(dataDirectory, temporary, files);
      retired.scan();
    },
    findRemnants: (clusterTimeMs) =>
      current.machine.runner.needsReset ? undefined : findRemnants(current.machine, clusterTimeMs),
    eraseChanges: (index) => eraseChanges(current.machine, current.capture, index),
    reap: () => {
      beforeCheckpoint();
      const generations = removeLeftovers(dataDirectory, false, files);
      retired.removeNow();
      return {
        generations,
        checkpoints: current.leader.isIdle && current.writeAheadLog.checkpointNow() ? 1 : 0,
      };
    },
    close: () => {
      current.close();
      retired.close();
      lock.release();
    },
  };
};

/**
 * Opens the writer of a data directory.
 *
 * @throws CodedError `data_directory_in_use`, `data_directory_foreign`, `storage_failed`,
 *   `disk_full`, `config_invalid` if the cluster's settings differ; file system errors
 */
export const openWriter = (options: WriterOptions): Writer => {
  const { dataDirectory, generation, files } = options;
  const lock = acquireDataLock('writer', dataDirectory, files);
  try {
    prepareDatabaseFiles(dataDirectory, options);
    if (generation !== undefined) {
      // Events captured from diverged data are wrong too.
      if (readQuarantine(dataDirectory, files) !== undefined) clearChanges(dataDirectory, files);
      makeCurrent(dataDirectory, generation, options);
    }
    return createWriter(options, lock);
  } catch (thrown) {
    lock.release();
    const error = sqlErrorFrom(thrown);
    if (error === undefined || !isMachineError(error.code)) throw thrown;
    throw machineFault(`the database in ${dataDirectory} cannot be opened`, error);
  }
};

const writerBytesLimit = {
  bytesMax: writerResultBytesMax,
  bytesAdvice: 'select less, or read outside of a write or in a read-only transaction',
};

/** The result of two consecutive calls of `apply`. */
export const joinBatches = (first: AppliedBatch, second: AppliedBatch): AppliedBatch => ({
  ...(first.switchedTo && { switchedTo: first.switchedTo }),
  ...second,
  marks: [...first.marks, ...second.marks],
  outcomes: [...first.outcomes, ...second.outcomes],
  replaced: first.replaced || second.replaced,
  mismatches: [...first.mismatches, ...second.mismatches],
  otherEngines: [...first.otherEngines, ...second.otherEngines],
});
