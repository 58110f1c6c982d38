// Preallocated segment files. Appends never change a file's size, which would double the cost of
// fdatasync. Old segments are reused; otherwise a new file is zero-filled between appends.
import { join } from 'node:path';
import { invariant } from '#invariant.ts';
import type { FileSystem, OpenFile } from '#io/file-system.ts';
import { sparesMax, zeroSliceBytes } from './limits.ts';
import { segmentFileFrom, spareNameOf } from './segment-file.ts';

interface Filling {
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
  #filling: Filling | undefined;

  /** Keeps complete spares from the previous run and removes partial ones. */
  constructor(files: FileSystem, directory: string, segmentBytes: number) {
    this.#files = files;
    this.#directory = directory;
    this.#segmentBytes = segmentBytes;
    for (const name of files.list(directory)) {
      if (segmentFileFrom(name)?.kind !== 'spare') continue;
      const path = join(directory, name);
      const whole = files.status(path)?.bytes === segmentBytes;
      if (whole && this.#ready.length < sparesMax) this.#ready.push(path);
      else files.remove(path);
    }
  }

  /** Whether a segment that is no longer needed should become a spare. */
  get wanted(): boolean {
    return this.#ready.length < sparesMax;
  }

  /** Writes one slice of the next spare; false when there is nothing to prepare. */
  prepareSlice(): boolean {
    if (this.#ready.length > 0) return false;
    this.#filling ??= this.#create(this.#freePath());
    return this.#fill(this.#filling);
  }

  /** Removes a partial spare when the disk is full. */
  abandon(): void {
    const filling = this.#filling;
    if (filling === undefined) return;
    this.#filling = undefined;
    filling.file.close();
    this.#files.remove(filling.path);
  }

  /**
   * The path of a file of at least `bytes`; call `forget` or `discard` for it afterwards.
   */
  take(bytes: number): string {
    if (bytes > this.#segmentBytes) return this.#makeLarge(bytes);
    while (this.prepareSlice());
    const path = this.#ready[0];
    invariant(path !== undefined, 'a fully prepared spare is ready');
    return path;
  }

  /** Stops tracking a file that became a segment. */
  forget(path: string): void {
    const at = this.#ready.indexOf(path);
    if (at >= 0) this.#ready.splice(at, 1);
  }

  /** Removes a file that could not become a segment. */
  discard(path: string): void {
    this.forget(path);
    this.#files.remove(path);
  }

  /** Turns a standard-size segment into a spare. The caller syncs the directory. */
  reuse(path: string): void {
    const spare = this.#freePath();
    this.#files.rename(path, spare);
    this.#ready.push(spare);
  }

  /** Closes a partial spare. The next run removes it. */
  close(): void {
    this.#filling?.file.close();
    this.#filling = undefined;
  }

  #makeLarge(bytes: number): string {
    const filling = this.#create(this.#freePath());
    try {
      while (filling.filledBytes < bytes) this.#writeSlice(filling, bytes);
    } catch (error) {
      this.#files.remove(filling.path);
      throw error;
    } finally {
      filling.file.close();
    }
    return filling.path;
  }

  #create(path: string): Filling {
    return { path, file: this.#files.create(path), filledBytes: 0 };
  }

  #fill(filling: Filling): boolean {
    this.#writeSlice(filling, this.#segmentBytes);
    if (filling.filledBytes < this.#segmentBytes) return true;
    filling.file.close();
    this.#filling = undefined;
    this.#ready.push(filling.path);
    return false;
  }

  #writeSlice(filling: Filling, bytes: number): void {
    const sliceBytes = Math.min(zeroSliceBytes, bytes - filling.filledBytes);
    filling.file.writeZeros(sliceBytes, filling.filledBytes);
    // Every slice is synced: otherwise the next append would wait for all of them.
    filling.file.syncData();
    filling.filledBytes += sliceBytes;
  }

  /** Returns an unused spare path. */
  #freePath(): string {
    const used = [...this.#ready, this.#filling?.path];
    for (let slot = 1; ; slot++) {
      const path = join(this.#directory, spareNameOf(slot));
      if (!used.includes(path) && this.#files.status(path) === undefined) return path;
    }
  }
}
