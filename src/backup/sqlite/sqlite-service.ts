// All that backups, restores and drills do with SQLite. It needs no store, key or socket.

import { dirname } from 'node:path';
import type { UndoRequest } from '#backup/undo/report.ts';
import { UndoRecorder } from '#backup/undo/undo-recorder.ts';
import { writeScript } from '#backup/undo/write-script.ts';
import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { removeBackupFile } from '#db/backup/backup-path.ts';
import { checkBackupFile, verifyBackupFile } from '#db/backup/backup-state.ts';
import { compactReplica } from '#db/backup/compact-copy.ts';
import { writeVerifiedCopy } from '#db/backup/verified-copy.ts';
import { ownEngine } from '#db/determinism/engine-fingerprint.ts';
import { convertFile, readObjects } from '#db/load/convert-file.ts';
import { type DatabaseOwner, makeFirstSnapshot } from '#db/load/first-snapshot.ts';
import { lastLoadId } from '#db/load/load-store.ts';
import { findObjections } from '#db/load/objections.ts';
import { copiesOnDisk } from '#db/load/upload.ts';
import { requireDiskSpace } from '#db/snapshot/snapshot-file.ts';
import { type Engine, openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles, fileBytes } from '#db/storage/database-files.ts';
import { PositionStore } from '#db/storage/position.ts';
import { useStoredSqlite } from '#db/storage/stored-sqlite.ts';
import { busyTimeoutMs } from '#db/storage/write-ahead-log.ts';
import { describeObjection } from '#protocol/load-objections.ts';
import type { Entry } from '#raft/types.ts';
import { type ReplayBase, Replayer } from './replayer.ts';

const stateOf = (snapshot: Engine) => {
  const store = new PositionStore(snapshot);
  const { index, term, clusterTimeMs } = store.read();
  return { engine: ownEngine().id, load: lastLoadId(store), index, term, clusterTimeMs };
};

/** The fields of a manifest that are read from the database. */
export type DatabaseState = ReturnType<typeof stateOf>;

interface CopyRequest {
  readonly dataDirectory: string;
  readonly path: string;
  readonly vacuum: boolean;
}

interface ReplayRequest extends ReplayBase {
  /** For `writeUndo`. */
  readonly undo?: UndoRequest | undefined;
}

interface VerifyRequest {
  readonly path: string;
  readonly isPrivateCopy: boolean;
}

export const createSqliteService = (effects: NodeEffects) => {
  const { files, clock } = effects;
  let started: Replayer | undefined;
  let recorder: UndoRecorder | undefined;
  const replayer = (): Replayer => {
    invariant(started !== undefined, 'a replay is started first');
    return started;
  };
  return {
    /** The state of a node's database. */
    inspect: (dataDirectory: string): DatabaseState => {
      useStoredSqlite(dataDirectory, files);
      const { database } = currentDatabaseFiles(dataDirectory, files);
      using engine = openEngine(database, { readonly: true, busyTimeoutMs });
      engine.execute('BEGIN');
      return stateOf(engine);
    },

    /** Writes and verifies a backup for replay. It has no write that is later than `openedMs`. */
    copy: async ({ dataDirectory, path, vacuum }: CopyRequest) => {
      useStoredSqlite(dataDirectory, files);
      let opened: (DatabaseState & { readonly openedMs: number }) | undefined;
      const source = { dataDirectory, ...effects };
      const { digest, rows, sha256 } = await writeVerifiedCopy(source, path, vacuum, (snapshot) => {
        opened = { ...stateOf(snapshot), openedMs: clock.wallMs() };
      });
      invariant(opened !== undefined, 'a copy is inspected');
      return { ...opened, content: digest, rows, sha256 };
    },

    /** As {@link verifyBackupFile}. */
    verify: ({ path, isPrivateCopy }: VerifyRequest) => verifyBackupFile(path, isPrivateCopy),
    /** As {@link checkBackupFile}. */
    check: checkBackupFile,

    startReplay: ({ undo, ...base }: ReplayRequest): void => {
      recorder = undo && new UndoRecorder(undo, files);
      started = new Replayer(base, effects, recorder);
    },
    apply: async (entries: readonly Entry[]): Promise<void> => {
      try {
        await replayer().apply(entries);
      } catch (error) {
        replayer()[Symbol.dispose]();
        throw error;
      }
    },
    finishReplay: () => replayer().finish(),

    /** After `finishReplay`: removes the free space, as a backup does. */
    vacuum: (path: string): void => {
      requireDiskSpace(dirname(path), fileBytes(path, files), files);
      const vacuumed = `${path}.vacuumed`;
      {
        using engine = openEngine(path, { readonly: true });
        compactReplica(engine, vacuumed);
      }
      files.rename(vacuumed, path);
    },

    /** After `finishReplay`: as {@link writeScript}. */
    writeUndo: (path: string) => {
      invariant(recorder !== undefined, 'the replay was started for an undo');
      return writeScript(path, recorder, effects);
    },

    /** Converts a database in place, as a load does. Returns as {@link convertFile}. */
    convert: (path: string) => {
      requireDiskSpace(dirname(path), (copiesOnDisk - 1) * fileBytes(path, files), files);
      const converted = `${path}.converted`;
      const found = convertFile(path, converted, files, false);
      files.rename(converted, path);
      return found;
    },

    /** As {@link makeFirstSnapshot}. Describes the objections that a load would have. */
    makeFirstSnapshot: ({ path, owner }: { path: string; owner: DatabaseOwner }) => {
      makeFirstSnapshot(path, owner, Math.floor(clock.wallMs()), files);
      const schema = { objects: readObjects(path), foreignKeys: owner.foreignKeys };
      return findObjections(schema).map(describeObjection);
    },

    /**
     * Runs the checks of a load. Returns the tables whose indexes it would rebuild.
     *
     * @throws CodedError `backup_invalid`
     */
    tryLoad: (path: string): readonly string[] => {
      const converted = `${path}.converted`;
      try {
        return convertFile(path, converted, files).rebuiltTables;
      } catch (cause) {
        if (!(cause instanceof CodedError) || cause.code !== 'bad_request') throw cause;
        throw new CodedError('backup_invalid', `a restore would fail: ${cause.message}`, {
          hint: 'Restore from another backup, and check the cluster with POST /consistency.',
        });
      } finally {
        removeBackupFile(converted, files);
      }
    },
  };
};

export type SqliteService = ReturnType<typeof createSqliteService>;
