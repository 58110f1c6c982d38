// A real database, with its backups and archive in a directory store, on a simulated clock.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ArchiveSource, SegmentWriter } from '#backup/archive/segments.ts';
import { restoreDatabase } from '#backup/restore/replay.ts';
import { planRestore, type RestoreTarget } from '#backup/restore/target.ts';
import { ReplayEstimate } from '#backup/scheduled/replay-estimate.ts';
import { type BackupProgress, type BackupTask, takeBackup } from '#backup/scheduled/take-backup.ts';
import { SqliteJob, type StartSqliteJob } from '#backup/sqlite/sqlite-job.ts';
import { createSqliteService } from '#backup/sqlite/sqlite-service.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { shortClusterId } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { Writer } from '#db/writer/writer.ts';
import { encodeLoadStep, type LoadStep } from '#protocol/load-step.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { ClusterClock } from '#replication/cluster-clock.ts';
import { writerWithEverything } from '#test/db/backup/support.ts';
import {
  type CleanupScope,
  type CommandOptions,
  dataOf,
  effects,
  requestOf,
  resultsText,
  type TestStatement,
  temporaryDirectory,
} from '#test/db/support.ts';

export const cluster = '0123456789abcdef0123456789abcdef';
export const dayMs = 24 * 3_600_000;

/** For tests that take many backups, and are not about their content. */
export const oneTable = ['CREATE TABLE one AS SELECT random() AS a'];

/** For `assert.rejects`. */
export const refusal = (code: string, pattern: RegExp) => (error: unknown) => {
  assert.ok(error instanceof CodedError, String(error));
  assert.equal(error.code, code, error.message);
  assert.match(error.message, pattern);
  return true;
};

/** Changes one bit of a file. Returns a function that undoes it. */
export const flipByte = (path: string): (() => void) => {
  const content = readFileSync(path);
  const at = content.length >> 1;
  writeFileSync(path, content.with(at, content.readUInt8(at) ^ 1));
  return () => writeFileSync(path, content);
};

/** The hash of user data only. Replicas also compare ANALYZE statistics. */
export const contentHashOf = (path: string): string => {
  using engine = openEngine(path, { readonly: true });
  return hashContent(engine, false).digest;
};

/** Runs the calls of SQLite jobs in this process, which is much faster than starting one. */
export const startSqlite: StartSqliteJob = ({ directory }) => {
  const service = createSqliteService(effects);
  return new SqliteJob(directory, systemFiles, () => ({
    calls: {
      inspect: async (request) => service.inspect(request),
      copy: (request) => service.copy(request),
      verify: async (request) => service.verify(request),
      check: async (request) => service.check(request),
      startReplay: async (request) => service.startReplay(request),
      apply: async (request) => service.apply(request),
      finishReplay: async () => service.finishReplay(),
      vacuum: async (request) => service.vacuum(request),
      writeUndo: async (request) => service.writeUndo(request),
      convert: async (request) => service.convert(request),
      makeFirstSnapshot: async (request) => service.makeFirstSnapshot(request),
      tryLoad: async (request) => service.tryLoad(request),
    },
    stop: async () => undefined,
  }));
};

/** Restores in this process. `content` is computed from the resulting file. */
export const restoreFrom = async (
  t: CleanupScope,
  source: ArchiveSource,
  target: RestoreTarget,
) => {
  const path = join(temporaryDirectory(t), 'restored.sqlite');
  const plan = await planRestore(source, await readCatalog(source.store, target.cluster), target);
  const options = { ...source, path, effects, startSqlite, onProgress: () => undefined };
  return { ...(await restoreDatabase(plan, options)), path, content: contentHashOf(path) };
};

export class ArchivedDatabase {
  readonly directory: string;
  readonly storePath: string;
  readonly storeFile: string;
  readonly store: BackupStore;
  readonly clock = {
    ...effects.clock,
    wallMs: () => this.#nowMs + this.#errorMs,
    monotonicMs: () => this.#nowMs,
    cpuMs: () => (this.#cpuMs += this.writeCpuMs),
  };
  /** Entries that `archive` has not stored yet. */
  readonly pending: Entry[] = [];
  /** All entries since the data was created. */
  readonly log: Entry[] = [];
  readonly clusterClock: ClusterClock;
  /** The results of the last write, as JSON text. */
  lastResults = '';
  /** The CPU time that the writer measures for a write. */
  writeCpuMs = 0;
  #cpuMs = 0;
  readonly #t: CleanupScope;
  readonly #writer: Writer;
  readonly #segments: SegmentWriter;
  readonly #replay = new ReplayEstimate({
    read: async (from) => {
      const at = this.log.findIndex(({ index }) => index === from);
      return at < 0 ? [] : this.log.slice(at, at + 10);
    },
  });
  #nowMs = Date.UTC(2030, 0, 1);
  #errorMs = 0;

  /** @param statements create the data; by default, every kind of object */
  constructor(t: CleanupScope, statements?: readonly TestStatement[]) {
    this.#t = t;
    this.directory = temporaryDirectory(t);
    this.storePath = temporaryDirectory(t);
    this.storeFile = join(this.directory, 'directory-store.json');
    const settings = JSON.stringify({ type: 'directory', path: this.storePath });
    writeFileSync(this.storeFile, settings, { mode: 0o600 });
    this.store = openDirectoryStore(this.storePath, systemFiles);
    this.#writer = writerWithEverything(t, this.directory, { clock: this.clock }, statements);
    this.clusterClock = new ClusterClock(this.clock.monotonicMs, this.#writer.state.clusterTimeMs);
    this.#segments = new SegmentWriter(this.store, undefined, this.clock);
  }

  /** The last applied entry. */
  get index(): number {
    return this.#writer.state.appliedIndex;
  }

  contentHash(): string {
    return contentHashOf(currentDatabaseFiles(this.directory, systemFiles).database);
  }

  /** Lets time pass. */
  advanceClock(ms: number): void {
    this.#nowMs += ms;
  }

  /** Moves only the wall clock. */
  jumpClock(ms: number): void {
    this.#errorMs += ms;
  }

  /** Executes and commits a request as a leader does. Returns its index. */
  write(statements: readonly TestStatement[], options: CommandOptions = {}): number {
    const { schemaIndex } = this.#writer.state;
    return this.execute(requestOf(this.index + 1, statements, { schemaIndex, ...options }).command);
  }

  load(steps: readonly LoadStep[]): void {
    for (const step of steps) this.execute(encodeLoadStep(step));
  }

  /** As `write`, for any encoded command. */
  execute(command: Uint8Array): number {
    const index = logIndex(this.index + 1);
    const request = { ...requestOf(index, [], { timeMs: this.clock.wallMs() }), command };
    const [result] = this.#writer.execute({ term: 1, firstIndex: index, requests: [request] });
    assert.ok(result?.kind === 'executed', JSON.stringify(result));
    this.#writer.commit();
    this.lastResults = result.outcome === undefined ? '' : resultsText(result.outcome);
    const entry = { index, term: term(1), kind: 'command', data: dataOf(result) } as const;
    this.pending.push(entry);
    this.log.push(entry);
    return index;
  }

  addBarrier(): void {
    const index = logIndex(this.index + 1);
    const entry = { index, term: term(1), kind: 'barrier', data: Buffer.alloc(0) } as const;
    this.#writer.apply([{ ...entry, render: 0 }]);
    this.pending.push(entry);
    this.log.push(entry);
  }

  /** Stores entries, by default the pending ones, as one segment. Returns its path. */
  async archive(entries = this.pending.splice(0), timeline = 1): Promise<string> {
    const id = { cluster: shortClusterId(cluster), timeline };
    return join(this.storePath, (await this.#segments.append(id, entries)).name);
  }

  /** Runs the scheduled job once. */
  take(
    overrides: Partial<BackupTask> = {},
    store = this.store,
    onProgress = (_progress: BackupProgress): unknown => undefined,
  ) {
    const task: BackupTask = {
      directory: this.directory,
      cluster,
      timeline: 1,
      appliedIndex: this.index,
      node: 'n1',
      compress: true,
      vacuum: false,
      readBack: true,
      intervalMs: 0,
      keep: { count: 1, periodMs: undefined },
      ...overrides,
    };
    const isCommitted = async ({ index }: { index: number }) => index <= this.index;
    const all = {
      ...effects,
      clock: this.clock,
      startSqlite,
      isCommitted,
      clusterTimeMs: async () => this.clusterClock.nowMs(),
      replayMsAfter: (index: number) => this.#replay.between(index, this.index),
    };
    return takeBackup(task, store, all, onProgress);
  }

  /** As `take`, and asserts that a backup is stored. */
  async backUp(...parameters: Parameters<ArchivedDatabase['take']>) {
    const { result } = await this.take(...parameters);
    assert.ok(result.kind === 'stored', JSON.stringify(result));
    return result;
  }

  restore(target: RestoreTarget) {
    return restoreFrom(this.#t, { store: this.store, identities: [] }, target);
  }
}
