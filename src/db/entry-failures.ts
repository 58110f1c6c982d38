// Errors that SQLite words as those of a machine, and that every replica meets alike: they are the
// result of their entry, or no node would ever get past it. Where one node alone is wrong about
// that, its outcome chain differs and it is given an image.
import { unappliedEntriesMax } from '#limits.ts';
import type { EntryFailure } from './apply-command.ts';
import type { LoadEffects } from './apply-load.ts';
import { currentDatabaseFiles } from './database-files.ts';
import { hasSoundPages } from './image/find-damage.ts';
import { isValueTooLarge, type MachineError } from './machine-errors.ts';

/** A check reads the whole file: not for each of as many such entries as the log may hold. */
const soundForEntries = unappliedEntriesMax;

/** Remembers the last such entry. */
export class EntryFailures {
  readonly #effects: LoadEffects;
  #last: { readonly index: number; readonly failure: EntryFailure } | undefined;
  #soundIndex = Number.NEGATIVE_INFINITY;

  constructor(effects: LoadEffects) {
    this.#effects = effects;
  }

  /** What an entry was found to fail of. */
  readonly failureOf = (index: number): EntryFailure | undefined =>
    index === this.#last?.index ? this.#last.failure : undefined;

  /** Of an error that came twice, in no transaction: whether the entry is to blame; once only. */
  blame(index: number, error: MachineError): boolean {
    if (index === this.#last?.index) return false;
    if (isValueTooLarge(error, this.#effects.files)) this.#last = { index, failure: 'TOO_LARGE' };
    // Faults of SQLite let statements leave an index with entries whose rows are gone.
    else if (error.code === 'SQLITE_CORRUPT' && this.#isSoundAt(index)) {
      this.#last = { index, failure: 'INCONSISTENT' };
    }
    return index === this.#last?.index;
  }

  #isSoundAt(index: number): boolean {
    if (index - this.#soundIndex < soundForEntries) return true;
    const { dataFolder, files } = this.#effects;
    if (!hasSoundPages(currentDatabaseFiles(dataFolder, files).database)) return false;
    this.#soundIndex = index;
    return true;
  }
}
