// Hashes the logical content of a database, independently of its page layout. The encoding is
// specified in docs/internals/formats/database.md and is versioned, because replicas compare the
// digests.

import { createHash, type Hash } from 'node:crypto';
import { type Engine, noBindings, type SqlValue, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { unlessFailing } from '#db/sqlite/machine-errors.ts';
import {
  columnsOf,
  hasRowids,
  type SchemaObject,
  type TableKind,
  tablesOf,
} from '#db/sqlite/schema-objects.ts';
import { CodedError } from '#errors.ts';
import { folded, quoted } from '#sql/names.ts';
import { isInternalName } from '#sql/statement-class.ts';
import { nameOf, tokensOf } from '#sql/tokenizer.ts';

/** The digest of one table. */
export interface TableHash {
  readonly name: string;
  readonly rows: number;
  /** SHA-256, hexadecimal. */
  readonly digest: string;
}

/** The digests of a database. */
export interface Content {
  /** SHA-256 over schema and tables, hexadecimal. */
  readonly digest: string;
  /** SHA-256 of the schema, hexadecimal. */
  readonly schemaDigest: string;
  readonly rows: number;
  /** Sorted by the UTF-8 bytes of the name. */
  readonly tables: readonly TableHash[];
}

const version = 'stockade content 1';

/** Size of the buffer that batches values. Longer values are hashed directly. */
const chunkBytes = 256 * 1024;

const kind = { null: 0, integer: 1, real: 2, text: 3, blob: 4 } as const;

/** A type byte, followed by an 8-byte length or number. */
const headBytes = 9;

/** Hashes a sequence of rows. */
class ValueHash {
  rows = 0;
  readonly #hash: Hash = createHash('sha256');
  readonly #chunk = Buffer.allocUnsafe(chunkBytes);
  readonly #view = new DataView(this.#chunk.buffer, this.#chunk.byteOffset, chunkBytes);
  #used = 0;

  row(values: readonly SqlValue[]): void {
    this.rows += 1;
    for (const value of values) this.#value(value);
  }

  digest(): string {
    this.#flush();
    return this.#hash.digest('hex');
  }

  #value(value: SqlValue): void {
    if (this.#used + headBytes > chunkBytes) this.#flush();
    if (value === null) this.#view.setUint8(this.#used++, kind.null);
    else if (typeof value === 'bigint') {
      this.#view.setUint8(this.#used, kind.integer);
      this.#view.setBigInt64(this.#used + 1, value);
      this.#used += headBytes;
    } else if (typeof value === 'number') {
      this.#view.setUint8(this.#used, kind.real);
      this.#view.setFloat64(this.#used + 1, value);
      this.#used += headBytes;
    } else if (typeof value === 'string') this.#text(value);
    else this.#bytes(kind.blob, value);
  }

  #text(value: string): void {
    // A UTF-16 unit is at most three bytes of UTF-8.
    if (value.length * 3 > chunkBytes - headBytes) {
      this.#bytes(kind.text, Buffer.from(value));
      return;
    }
    if (this.#used + headBytes + value.length * 3 > chunkBytes) this.#flush();
    const length = this.#chunk.write(value, this.#used + headBytes);
    this.#head(kind.text, length);
    this.#used += length;
  }

  #bytes(code: number, value: Uint8Array): void {
    const fits = value.length <= chunkBytes - headBytes;
    if (!fits || this.#used + headBytes + value.length > chunkBytes) this.#flush();
    this.#head(code, value.length);
    if (fits) {
      this.#chunk.set(value, this.#used);
      this.#used += value.length;
    } else {
      this.#flush();
      this.#hash.update(value);
    }
  }

  #head(code: number, length: number): void {
    this.#view.setUint8(this.#used, code);
    this.#view.setUint32(this.#used + 1, 0);
    this.#view.setUint32(this.#used + 5, length);
    this.#used += headBytes;
  }

  #flush(): void {
    this.#hash.update(this.#chunk.subarray(0, this.#used));
    this.#used = 0;
  }
}

type Rows = Iterable<readonly SqlValue[]>;
type Table = SchemaObject & TableKind;

/** SQLITE_MAX_COLUMN. A table this wide needs a second query for its rowid. */
const columnsMax = 2000;

function* sideBySide(left: IterableIterator<readonly SqlValue[]>, right: Rows): Rows {
  try {
    for (const row of right) {
      const first = left.next();
      if (first.done !== true) yield [...first.value, ...row];
    }
  } finally {
    left.return?.();
  }
}

/** Reads rows in key order. Generated columns are skipped: they are redundant and may fail. */
const rowsOf = (engine: Engine, table: Table): Rows => {
  const { stored, rowid } = columnsOf(engine, table.name);
  // NOT INDEXED forces a scan in rowid or primary key order.
  const order = table.kind === 'virtual' ? `ORDER BY ${rowid ?? '1'}` : 'NOT INDEXED';
  const select = (columns: readonly string[]) =>
    engine
      .prepare(`SELECT ${columns.map(quoted).join(', ')} FROM main.${quoted(table.name)} ${order}`)
      .iterate(noBindings, true);
  if (rowid === undefined || !hasRowids(table)) return select(stored);
  if (stored.length < columnsMax) return select([rowid, ...stored]);
  return sideBySide(select([rowid]), select(stored));
};

/** Whether an index's content is stored data. A view may be non-deterministic or endless. */
const showsStored = (
  engine: Engine,
  { sql }: Table,
  content: string,
  tables: readonly Table[],
): boolean => {
  if (content === '') return true;
  if (tables.some(({ virtual }) => virtual?.made.includes(content))) return false;
  if (!tables.some(({ virtual, name }) => !virtual && folded(name) === content)) return false;
  const named = new Set(tokensOf(sql).map((token) => nameOf(sql, token)));
  const computes = columnsOf(engine, content).computed.some((name) => named.has(folded(name)));
  return !computes && !isStatistics(content);
};

const schemaText = `SELECT type, name, tbl_name, sql FROM main.sqlite_schema
  WHERE substr(lower(tbl_name), 1, 10) <> '_stockade_' ORDER BY type, name`;

/** The tables of ANALYZE, which are not user data. */
const isStatistics = (name: string): boolean => /^sqlite_stat\d$/.test(name);
const schemaOfUsersText = schemaText.replace('ORDER', "AND tbl_name NOT LIKE 'sqlite_stat_' ORDER");

const hashOf = (rows: Rows): Omit<TableHash, 'name'> => {
  const hash = new ValueHash();
  for (const row of rows) hash.row(row);
  return { rows: hash.rows, digest: hash.digest() };
};

/** A full-text index that has no stored rows to show counts as empty. */
const tableHashOf = (engine: Engine, table: Table, tables: readonly Table[]): TableHash => {
  const hash = (): TableHash => ({ name: table.name, ...hashOf(rowsOf(engine, table)) });
  const content = table.virtual?.content;
  if (content === undefined) return hash();
  const shown = showsStored(engine, table, content, tables) ? unlessFailing(hash) : undefined;
  return shown ?? { name: table.name, ...hashOf([]) };
};

const byBytes = (left: TableHash, right: TableHash): number =>
  Buffer.compare(Buffer.from(left.name), Buffer.from(right.name));

/**
 * Hashes the database within the connection's open transaction. With `statistics`, the tables of
 * ANALYZE are included, as they are when replicas are compared.
 *
 * @throws CodedError `storage_failed` when rows cannot be read
 */
export const hashContent = (engine: Engine, statistics = true): Content => {
  try {
    return contentOf(engine, statistics);
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    throw new CodedError('storage_failed', `reading failed: ${error.message} (${error.code})`, {
      hint: 'check the disk',
      cause: thrown,
    });
  }
};

const contentOf = (engine: Engine, statistics: boolean): Content => {
  const schema = engine.prepare(statistics ? schemaText : schemaOfUsersText);
  const schemaDigest = hashOf(schema.iterate(noBindings, true)).digest;
  const listed = tablesOf(engine);
  // Shadow tables depend on batching, so their virtual table is hashed instead.
  const tables = listed
    .filter(({ kind, name }) => kind !== 'shadow' && !isInternalName(folded(name)))
    .filter(({ name }) => statistics || !isStatistics(name))
    .map((table) => tableHashOf(engine, table, listed))
    .sort(byBytes);
  const all = new ValueHash();
  all.row([version, schemaDigest]);
  for (const { name, rows, digest } of tables) all.row([name, BigInt(rows), digest]);
  const rows = tables.reduce((sum, table) => sum + table.rows, 0);
  return { digest: all.digest(), schemaDigest, rows, tables };
};
