// Watches a replay from the first chosen entry on. It collects the changed rows, and refuses the
// entries whose effect is more than rows of ordinary tables.
import { writeIn } from '#backup/archive/history.ts';
import type { ReplayObserver } from '#backup/sqlite/replayer.ts';
import { changedBytesMax } from '#db/changes/limits.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { invariant } from '#invariant.ts';
import type { FileSystem } from '#io/file-system.ts';
import { isLoadStep } from '#protocol/load-step.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { Entry } from '#raft/types.ts';
import { splitScript } from '#sql/split-sql.ts';
import { NetChanges } from './net-changes.ts';
import { cannotUndo } from './report.ts';
import { type EntryChanges, RowFinder } from './row-finder.ts';
import { readSchema, type Schema } from './schema.ts';
import { findUntrackedWrite } from './virtual-tables.ts';

/** One database file. A VACUUM starts another. */
interface Generation {
  readonly path: string;
  readonly finder: RowFinder;
  schema: Schema;
}

const tooManyRows = `changes more rows than can be compared (${changedBytesMax / 2 ** 20} MiB)`;

export class UndoRecorder implements ReplayObserver {
  readonly firstIndex: number;
  readonly changes = new NetChanges();
  readonly #chosen: ReadonlySet<number>;
  readonly #files: FileSystem;
  #generation: Generation | undefined;

  /** @param indexes the entries to undo, ascending */
  constructor(indexes: readonly number[], files: FileSystem) {
    invariant(indexes[0] !== undefined, 'an undo has an entry');
    this.firstIndex = indexes[0];
    this.#chosen = new Set(indexes);
    this.#files = files;
  }

  /** @throws CodedError `safety_check` */
  observe(entry: Entry, dataDirectory: string, apply: () => AppliedBatch): AppliedBatch {
    this.#generation ??= this.#open(dataDirectory);
    const generation = this.#generation;
    const { finder, schema } = generation;
    const batch = apply();
    if (batch.replaced) {
      this[Symbol.dispose]();
      this.#refuseLoad(entry);
      return batch;
    }
    const hasNewSchema = batch.schemaIndex === entry.index;
    if (hasNewSchema) generation.schema = schemaOf(generation.path);
    if (this.#chosen.has(entry.index)) {
      const changes = finder.read(schema.tables.values(), hasNewSchema);
      if (changes.altered.length > 0 || generation.schema.fingerprint !== schema.fingerprint)
        throw cannotUndo(entry.index, 'it changes the schema');
      this.#addChosen(entry, changes, schema);
    } else {
      this.#addOther(entry, finder.read(this.changes.watchedTables(schema), hasNewSchema), schema);
    }
    return batch;
  }

  [Symbol.dispose](): void {
    this.#generation?.finder[Symbol.dispose]();
    this.#generation = undefined;
  }

  #open(dataDirectory: string): Generation {
    const paths = currentDatabaseFiles(dataDirectory, this.#files);
    const schema = schemaOf(paths.database);
    return { path: paths.database, schema, finder: new RowFinder(paths, this.#files) };
  }

  #refuseLoad({ index, data }: Entry): void {
    if (!isLoadStep(decodeProposal(data).command)) return;
    if (this.#chosen.has(index)) throw cannotUndo(index, 'it is a load');
    throw cannotUndo(this.firstIndex, `a load has replaced the database since, in entry ${index}`);
  }

  #addChosen(entry: Entry, { rows }: EntryChanges, schema: Schema): void {
    const texts = new Set(writeIn(entry)?.statements.map(({ sql }) => sql));
    for (const { text } of texts.values().flatMap(splitScript)) {
      // The script of an earlier undo creates triggers again as they were.
      if (schema.triggers.some(({ sql }) => sql === text)) continue;
      const name = findUntrackedWrite(text, schema);
      if (name !== undefined)
        throw cannotUndo(entry.index, `it writes to ${name}, which is not an ordinary table`);
    }
    if (rows === undefined) throw cannotUndo(entry.index, `it ${tooManyRows}`);
    for (const [table, changed] of rows) this.changes.addChosen(entry.index, table, changed);
  }

  #addOther({ index }: Entry, { rows, altered }: EntryChanges, schema: Schema): void {
    for (const name of altered) {
      const chosenIndex = this.changes.firstIndexIn(name);
      if (chosenIndex !== undefined)
        throw cannotUndo(
          chosenIndex,
          `entry ${index} has since altered or dropped the table ${name}`,
        );
    }
    if (rows === undefined)
      throw cannotUndo(this.firstIndex, `entry ${index} may conflict with it, and ${tooManyRows}`);
    for (const [table, changed] of rows) this.changes.addOther(index, table, changed, schema);
  }
}

const schemaOf = (path: string): Schema => {
  using engine = openEngine(path, { readonly: true });
  return readSchema(engine);
};
