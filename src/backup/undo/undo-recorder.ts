// Watches a replay from the first chosen entry on. It collects the changed rows, notes what it
// cannot follow, and refuses loads and changes of the schema other than added columns.
import type { ReplayObserver } from '#backup/sqlite/replayer.ts';
import { invariant, unreachable } from '#base/invariant.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { changedBytesMax } from '#db/changes/limits.ts';
import { foldCase } from '#db/sql/names.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { KeptWrite } from '#db/writer/session.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { Entry } from '#raft/types.ts';
import { AddedValues, findColumnSources } from './added-columns.ts';
import { KeptColumns } from './kept-columns.ts';
import { NetChanges } from './net-changes.ts';
import { cannotUndo, type UndoRequest } from './report.ts';
import { type AlteredTable, type EntryChanges, RowFinder } from './row-finder.ts';
import { readSchema, type Schema } from './schema.ts';
import { findUntrackedEffect } from './virtual-tables.ts';

/** One database file. A VACUUM starts another. */
interface Generation {
  readonly path: string;
  readonly finder: RowFinder;
  schema: Schema;
}

const tooManyRows = `changes more rows than can be compared (${changedBytesMax / 2 ** 20} MiB)`;

export class UndoRecorder implements ReplayObserver {
  readonly firstIndex: number;
  readonly kept: KeptColumns;
  readonly added: AddedValues;
  readonly changes: NetChanges;
  readonly keptWrites: KeptWrite[] = [];
  /** The chosen entries that wrote to each table whose rows cannot be seen, ascending. */
  readonly #untrackedWrites = new Map<string, Set<number>>();
  /** The other entries that are too large. */
  readonly #uncompared: number[] = [];
  readonly #chosen: ReadonlySet<number>;
  readonly #files: FileSystem;
  #generation: Generation | undefined;

  constructor({ indexes, keptColumns, fills }: UndoRequest, files: FileSystem) {
    invariant(indexes[0] !== undefined, 'an undo has an entry');
    this.firstIndex = indexes[0];
    this.kept = new KeptColumns(keptColumns);
    this.added = new AddedValues(fills);
    this.changes = new NetChanges(this.kept);
    this.#chosen = new Set(indexes);
    this.#files = files;
  }

  /** Describes the writes that could not be followed. */
  get untracked(): readonly string[] {
    const writes = Array.from(this.#untrackedWrites, ([name, [first, ...others]]) => {
      const rest = others.length > 0 ? `, nor those of ${others.length} later entries` : '';
      return `entry ${first} writes to ${name}, which is not an ordinary table; that write is not undone${rest}`;
    });
    const large = this.#uncompared.map(
      (index) => `entry ${index} ${tooManyRows}; only the values that it has left are checked`,
    );
    return [...writes, ...large];
  }

  /** @throws CodedError `safety_check` */
  observe(entry: Entry, dataDirectory: string, apply: () => AppliedBatch): AppliedBatch {
    this.#generation ??= this.#open(dataDirectory);
    const generation = this.#generation;
    const { finder, schema } = generation;
    // An entry that repeats a request runs no command.
    this.keptWrites.length = 0;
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
      const changes = finder.read(this.changes.watchedTables(schema), hasNewSchema);
      for (const table of changes.altered) this.#followTable(entry, table, schema, generation);
      this.#addOther(entry, changes, schema);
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
    const kind = commandKindOf(decodeProposal(data).command);
    switch (kind) {
      case 'sql':
      case 'maintenance':
        return;
      case 'load-step':
        if (this.#chosen.has(index)) throw cannotUndo(index, 'it is a load');
        throw cannotUndo(
          this.firstIndex,
          `a load has replaced the database since, in entry ${index}`,
        );
      default:
        unreachable(kind);
    }
  }

  #addChosen({ index }: Entry, { rows }: EntryChanges, schema: Schema): void {
    for (const write of this.keptWrites) {
      const name = findUntrackedEffect(write, schema);
      if (name === undefined) continue;
      // A virtual table that was dropped and created again has the same definition.
      if (write.parsed.verb === 'DROP')
        throw cannotUndo(index, `it writes to ${name}, which is not an ordinary table`);
      this.#untrackedWrites.set(name, (this.#untrackedWrites.get(name) ?? new Set()).add(index));
    }
    if (rows === undefined) throw cannotUndo(index, `it ${tooManyRows}`);
    for (const [table, changed] of rows) this.changes.addChosen(index, table, changed);
  }

  /** @param before the schema before the entry, which `generation` no longer has */
  #followTable(
    { index }: Entry,
    { name, isInPlace }: AlteredTable,
    before: Schema,
    { path, finder, schema }: Generation,
  ): void {
    const chosenIndex = this.changes.firstIndexIn(name);
    if (chosenIndex === undefined) return;
    const [old, table] = [before, schema].map(({ tables }) => tables.get(foldCase(name)));
    const sources = old && table?.name === name && findColumnSources(old, table, isInPlace);
    if (!sources)
      throw cannotUndo(
        chosenIndex,
        `entry ${index} has since altered or dropped the table ${name}`,
      );
    using engine = openEngine(path, { readonly: true });
    using scratch = openEngine(':memory:', { readonly: false });
    const defaults = this.added.prepare(engine, scratch, table, sources);
    const current = finder.findRows(table, this.changes.reversalsIn(table));
    this.changes.addColumns(index, table, { sources, defaults }, current, schema);
  }

  #addOther({ index }: Entry, { rows }: EntryChanges, schema: Schema): void {
    if (rows === undefined) {
      this.#uncompared.push(index);
      this.changes.addUncompared(index);
    }
    for (const [table, changed] of rows ?? []) this.changes.addOther(index, table, changed, schema);
  }
}

const schemaOf = (path: string): Schema => {
  using engine = openEngine(path, { readonly: true });
  return readSchema(engine);
};
