// Reads pages as they were before and after a transaction, from the database file and the WAL.

import { invariant } from '#base/invariant.ts';
import type { OpenFile } from '#base/io/file-system.ts';
import { pageBytesFrom } from '#db/storage/database-files.ts';
import type { WrittenPages } from '#db/storage/wal-tail.ts';

/** Reads one version of a database. */
export interface PageReader {
  /** The page size without the reserved bytes. */
  readonly usableBytes: number;
  /**
   * Reads a page into a new buffer.
   *
   * @throws InvariantError if it does not exist
   */
  page(pageNumber: number): Buffer;
}

const fileHeaderBytes = 100;

/** The database before and after the current transaction. */
export class PageVersions {
  readonly #database: OpenFile;
  readonly #wal: OpenFile;
  /** The latest WAL offset of each page that earlier transactions wrote. */
  readonly #walOffsets = new Map<number, number>();
  #writtenPages: WrittenPages = new Map();
  #pageBytes = 0;
  readonly before: PageReader;
  readonly after: PageReader;

  constructor(database: OpenFile, wal: OpenFile) {
    this.#database = database;
    this.#wal = wal;
    const usable = (): number => this.#usableBytes;
    this.before = {
      get usableBytes() {
        return usable();
      },
      page: (pageNumber) => this.#read(pageNumber, this.#walOffsets.get(pageNumber)),
    };
    this.after = {
      get usableBytes() {
        return usable();
      },
      page: (pageNumber) =>
        this.#read(
          pageNumber,
          this.#writtenPages.get(pageNumber) ?? this.#walOffsets.get(pageNumber),
        ),
    };
  }

  #reservedBytes = 0;

  get #usableBytes(): number {
    return this.#pageBytes - this.#reservedBytes;
  }

  /** Sets the current transaction. */
  begin(writtenPages: WrittenPages): void {
    this.#writtenPages = writtenPages;
    if (this.#pageBytes === 0) this.#readSizes();
  }

  /** Makes the current transaction part of `before`. */
  advance(): void {
    for (const [pageNumber, offset] of this.#writtenPages) this.#walOffsets.set(pageNumber, offset);
    this.#writtenPages = new Map();
  }

  /** Call this when the WAL has restarted: its pages are now in the database file. */
  resetWal(): void {
    this.#walOffsets.clear();
  }

  /** The sizes never change, so any version of page 1 will do. */
  #readSizes(): void {
    const offset = this.#walOffsets.get(1) ?? this.#writtenPages.get(1);
    const header = Buffer.alloc(fileHeaderBytes);
    const bytesRead =
      offset === undefined ? this.#database.read(header, 0) : this.#wal.read(header, offset);
    invariant(bytesRead === header.length, 'a database that was written to has a first page');
    this.#pageBytes = pageBytesFrom(header);
    this.#reservedBytes = header[20] ?? 0;
    invariant(header.readUInt32BE(56) <= 1, 'only databases in UTF-8 are read');
  }

  #read(pageNumber: number, offset: number | undefined): Buffer {
    if (this.#pageBytes === 0) this.#readSizes();
    const page = Buffer.allocUnsafe(this.#pageBytes);
    const bytesRead =
      offset === undefined
        ? this.#database.read(page, (pageNumber - 1) * this.#pageBytes)
        : this.#wal.read(page, offset);
    invariant(pageNumber > 0 && bytesRead === page.length, 'a referenced page exists');
    return page;
  }
}
