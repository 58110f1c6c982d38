// Reads pages as they were before and after a transaction, from the database file and the WAL.
import { pageBytesFrom } from '#db/storage/database-files.ts';
import type { WrittenPages } from '#db/storage/wal-tail.ts';
import { invariant } from '#invariant.ts';
import type { OpenFile } from '#io/file-system.ts';

/** Reads one version of a database. */
export interface PageReader {
  /** The page size without the reserved bytes. */
  readonly usableBytes: number;
  /**
   * Reads a page into a new buffer.
   *
   * @throws InvariantError if it does not exist
   */
  page(number: number): Buffer;
}

const fileHeaderBytes = 100;

/** The database before and after the current transaction. */
export class PageVersions {
  readonly #database: OpenFile;
  readonly #log: OpenFile;
  /** The latest WAL offset of each page that earlier transactions wrote. */
  readonly #places = new Map<number, number>();
  #written: WrittenPages = new Map();
  #pageBytes = 0;
  readonly before: PageReader;
  readonly after: PageReader;

  constructor(database: OpenFile, log: OpenFile) {
    this.#database = database;
    this.#log = log;
    const usable = (): number => this.#usableBytes;
    this.before = {
      get usableBytes() {
        return usable();
      },
      page: (number) => this.#read(number, this.#places.get(number)),
    };
    this.after = {
      get usableBytes() {
        return usable();
      },
      page: (number) => this.#read(number, this.#written.get(number) ?? this.#places.get(number)),
    };
  }

  #reserved = 0;

  get #usableBytes(): number {
    return this.#pageBytes - this.#reserved;
  }

  /** Sets the current transaction. */
  begin(written: WrittenPages): void {
    this.#written = written;
    if (this.#pageBytes === 0) this.#readSizes();
  }

  /** Makes the current transaction part of `before`. */
  advance(): void {
    for (const [number, place] of this.#written) this.#places.set(number, place);
    this.#written = new Map();
  }

  /** Call this when the WAL has restarted: its pages are now in the database file. */
  forgetLog(): void {
    this.#places.clear();
  }

  /** The sizes never change, so any version of page 1 will do. */
  #readSizes(): void {
    const place = this.#places.get(1) ?? this.#written.get(1);
    const header = Buffer.alloc(fileHeaderBytes);
    const read =
      place === undefined ? this.#database.read(header, 0) : this.#log.read(header, place);
    invariant(read === header.length, 'a database that was written to has a first page');
    this.#pageBytes = pageBytesFrom(header);
    this.#reserved = header[20] ?? 0;
    invariant(header.readUInt32BE(56) <= 1, 'only databases in UTF-8 are read');
  }

  #read(number: number, place: number | undefined): Buffer {
    if (this.#pageBytes === 0) this.#readSizes();
    const page = Buffer.allocUnsafe(this.#pageBytes);
    const read =
      place === undefined
        ? this.#database.read(page, (number - 1) * this.#pageBytes)
        : this.#log.read(page, place);
    invariant(number > 0 && read === page.length, 'a referenced page exists');
    return page;
  }
}
