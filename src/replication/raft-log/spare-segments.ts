// Preallocated segment files. Appends never change a file's size, which would double the cost of
// fdatasync. Old segments are reused; otherwise a new file is zero-filled between appends.
import { join } from 'node:path';
import { invariant } from '#base/invariant.ts';
import type { FileSystem, OpenFile } from '#base/io/file-system.ts';
import { sparesMax, zeroSliceBytes } from './limits.ts';
import { parseSegmentFileName, spareNameOf } from './segment-file.ts';

interface PartialSpare {
  readonly path: string;
  readonly file: OpenFile;
  filledBytes: number;
}

/** The spare files of one log. Only their size matters, not their content. */
export class SpareSegments {
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #segmentBytes: number;
  readonly #ready: string[] = [];
  #partial: PartialSpare | undefined;

  /** Keeps complete spares from the previous run and removes partial ones. */
  constructor(files: FileSystem, directory: string, segmentBytes: number) {
    this.#files = files;
    this.#directory = directory;
    this.#segmentBytes = segmentBytes;
    for (const name of files.list(directory)) {
      if (parseSegmentFileName(name)?.kind !== 'spare') continue;
      const path = join(directory, name);
      const isComplete = files.status(path)?.bytes === segmentBytes;
      if (isComplete && this.#ready.length < sparesMax) this.#ready.push(path);
      else files.remove(path);
    }
  }

  /** Whether a segment that is no longer needed should become a spare. */
  get hasCapacity(): boolean {
    return this.#ready.length < sparesMax;
  }

  get isReady(): boolean {
    return this.#ready.length > 0;
  }

  /** Writes one slice of the next spare; false when there is nothing to prepare. */
  prepareSlice(): boolean {
    if (this.isReady) return false;
    this.#partial ??= this.#create(this.#unusedPath());
    return this.#fill(this.#partial);
  }

  /** Removes a partial spare when the disk is full. */
  abandon(): void {
    const partial = this.#partial;
    if (partial === undefined) return;
    this.#partial = undefined;
    partial.file.close();
    this.#files.remove(partial.path);
  }

  /** Removes all spares, because those that were segments still hold their entries. */
  removeAll(): void {
    for (const path of this.#ready.splice(0)) this.#files.remove(path);
  }

  /**
   * The path of a file of at least `bytes`; call `untrack` or `discard` for it afterwards.
   */
  take(bytes: number): string {
    if (bytes > this.#segmentBytes) return this.#createOversized(bytes);
    while (this.prepareSlice());
    const path = this.#ready[0];
    invariant(path !== undefined, 'a fully prepared spare is ready');
    return path;
  }

  /** Stops tracking a file that became a segment. */
  untrack(path: string): void {
    const position = this.#ready.indexOf(path);
    if (position >= 0) this.#ready.splice(position, 1);
  }

  /** Removes a file that could not become a segment. */
  discard(path: string): void {
    this.untrack(path);
    this.#files.remove(path);
  }

  /** Turns a standard-size segment into a spare. The caller syncs the directory. */
  reuse(path: string): void {
    const spare = this.#unusedPath();
    this.#files.rename(path, spare);
    this.#ready.push(spare);
  }

  /** Closes a partial spare. The next run removes it. */
  close(): void {
    this.#partial?.file.close();
    this.#partial = undefined;
  }

  #createOversized(bytes: number): string {
    const partial = this.#create(this.#unusedPath());
    try {
      while (partial.filledBytes < bytes) this.#writeSlice(partial, bytes);
    } catch (error) {
      this.#files.remove(partial.path);
      throw error;
    } finally {
      partial.file.close();
    }
    return partial.path;
  }

  #create(path: string): PartialSpare {
    return { path, file: this.#files.create(path), filledBytes: 0 };
  }

  #fill(partial: PartialSpare): boolean {
    this.#writeSlice(partial, this.#segmentBytes);
    if (partial.filledBytes < this.#segmentBytes) return true;
    partial.file.close();
    this.#partial = undefined;
    this.#ready.push(partial.path);
    return false;
  }

  #writeSlice(partial: PartialSpare, bytes: number): void {
    const sliceBytes = Math.min(zeroSliceBytes, bytes - partial.filledBytes);
    partial.file.writeZeros(sliceBytes, partial.filledBytes);
    // Every slice is synced: otherwise the next append would wait for all of them.
    partial.file.syncData();
    partial.filledBytes += sliceBytes;
  }

  /** Returns an unused spare path. */
  #unusedPath(): string {
    const used = [...this.#ready, this.#partial?.path];
    for (let slot = 1; ; slot++) {
      const path = join(this.#directory, spareNameOf(slot));
      if (!used.includes(path) && this.#files.status(path) === undefined) return path;
    }
  }
}
