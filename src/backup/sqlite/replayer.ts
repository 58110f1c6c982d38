// Applies archived entries to a backup. They go through the server's own writer, whose rules keep
// SQL away from other files.

import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { removeAll } from '#base/io/file-system.ts';
import { Leftovers } from '#base/io/garbage-collector.ts';
import { positionIn } from '#db/backup/backup-state.ts';
import { dropInternalTables, settingsOfFile } from '#db/load/convert-file.ts';
import { checkSchema } from '#db/snapshot/check-schema.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { applySettings, readerSettings } from '#db/storage/connection-settings.ts';
import { currentDatabaseFiles, prepareDatabaseFiles } from '#db/storage/database-files.ts';
import type { Position } from '#db/storage/position.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { KeptWrite } from '#db/writer/session.ts';
import type { AppliedBatch, CommittedEntry, Writer } from '#db/writer/writer.ts';
import type { Entry } from '#raft/types.ts';
import { checkEntry } from './check-entry.ts';

/** The backup that a replay starts from. */
export interface ReplayBase {
  readonly path: string;
  /** Its name in the store, and the last entry that it should hold. */
  readonly name: string;
  readonly index: number;
}

/** Sees the entries from `firstIndex` on, each in a transaction of its own. */
export interface ReplayObserver extends Disposable {
  readonly firstIndex: number;
  /** See `WriterOptions`. */
  readonly keptWrites: KeptWrite[];
  /** Must call `apply` once, and return its result. No checkpoint runs meanwhile. */
  observe(entry: Entry, dataDirectory: string, apply: () => AppliedBatch): AppliedBatch;
}

/** Turns a backup into an ordinary SQLite file at the same path, without internal tables. */
export class Replayer implements Disposable {
  readonly #path: string;
  readonly #dataDirectory: string;
  readonly #effects: NodeEffects;
  readonly #observer: ReplayObserver | undefined;
  readonly #otherEngines = new Set<string>();
  #writer: Writer | undefined;
  readonly #leftovers = new Leftovers(() => this.#writer?.emptyCaches());

  /** Checks the backup as a node checks a snapshot. @throws CodedError `backup_invalid` */
  constructor(base: ReplayBase, effects: NodeEffects, observer?: ReplayObserver) {
    checkBase(base);
    this.#path = base.path;
    this.#dataDirectory = `${base.path}.replay`;
    this.#effects = effects;
    this.#observer = observer;
    effects.files.createDirectory(this.#dataDirectory);
    effects.files.rename(base.path, prepareDatabaseFiles(this.#dataDirectory, effects).database);
  }

  /** Applies the next entries. @throws CodedError `backup_invalid` */
  async apply(entries: readonly Entry[]): Promise<void> {
    for (const entry of entries) checkEntry(entry);
    const dataDirectory = this.#dataDirectory;
    const keptWrites = this.#observer?.keptWrites;
    this.#writer ??= openWriter({ dataDirectory, isRestoring: true, keptWrites, ...this.#effects });
    let rest = entries.map((entry) => ({ ...entry, render: 0 }));
    while (rest.length > 0) {
      const batch = this.#applySome(this.#writer, rest);
      for (const engine of batch.otherEngines) this.#otherEngines.add(engine);
      if (batch.replaced) this.#writer.reap();
      this.#writer.maintain();
      if (this.#leftovers.areLarge()) await this.#leftovers.free();
      rest = rest.filter(({ index }) => index > batch.appliedIndex);
    }
  }

  /** Returns where the replay has ended; see `RestoredDatabase`. */
  finish() {
    this[Symbol.dispose]();
    const { files } = this.#effects;
    // A load or a vacuum has made another file current.
    const { database } = currentDatabaseFiles(this.#dataDirectory, files);
    const { index, timeMs } = readPosition(database);
    const settings = settingsOfFile(database);
    dropInternalTables(database, true);
    files.rename(database, this.#path);
    removeAll(this.#dataDirectory, files);
    return { index, timeMs, settings, otherEngines: [...this.#otherEngines] };
  }

  [Symbol.dispose](): void {
    this.#writer?.close();
    this.#writer = undefined;
    this.#observer?.[Symbol.dispose]();
  }

  /** Applies at least the first entry. */
  #applySome(writer: Writer, entries: readonly (Entry & CommittedEntry)[]): AppliedBatch {
    const apply = (count: number): AppliedBatch => {
      const batch = writer.apply(entries.slice(0, count), this.#leftovers.areLarge);
      requireSameOutcomes(batch);
      return batch;
    };
    const [first] = entries;
    const observer = this.#observer;
    if (observer === undefined || first === undefined) return apply(entries.length);
    if (first.index < observer.firstIndex) return apply(observer.firstIndex - first.index);
    return observer.observe(first, this.#dataDirectory, () => apply(1));
  }
}

const readPosition = (path: string): Position => {
  using engine = openEngine(path, { readonly: true });
  return positionIn(engine);
};

const checkBase = ({ path, name, index }: ReplayBase): void => {
  const invalid = (reason: string): CodedError =>
    new CodedError('backup_invalid', `the backup ${name} is refused: ${reason}`, {
      hint: 'If the database uses extensions, name them with --config.',
    });
  using engine = openEngine(path, { readonly: true });
  applySettings(engine, readerSettings);
  checkSchema(engine, invalid, true);
  if (positionIn(engine).index !== index) throw invalid('it ends at another entry');
};

const requireSameOutcomes = ({ mismatches: [index], blocked }: AppliedBatch): void => {
  if (index !== undefined) {
    throw new CodedError('backup_invalid', `entry ${index} has another outcome than it had`, {
      hint: `Restore with --before ${index}, or from a later backup.`,
    });
  }
  if (blocked === undefined) return;
  throw new CodedError('backup_invalid', `entry ${blocked.index} ${blocked.reason}`, {
    hint: `Restore with that version, on the cluster's kind of machine and with its extensions (--config), or with --before ${blocked.index}.`,
  });
};
