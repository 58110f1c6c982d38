// A digest of all that users stored, in one snapshot: equal on replicas that agree, whatever their
// files look like. The layout is on the page docs/formats/database.md; changing it makes replicas
// of two versions differ, so it has a version.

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

/** One table's part. */
export interface TableHash {
  readonly name: string;
  readonly rows: number;
  /** SHA-256, hexadecimal. */
  readonly digest: string;
}

/** What a database holds, as digests. */
export interface Content {
  /** SHA-256 over schema and tables, hexadecimal. */
  readonly digest: string;
  /** SHA-256 of the schema, hexadecimal. */
  readonly schemaDigest: string;
  readonly rows: number;
  /** By name, in the order of its bytes. */
  readonly tables: readonly TableHash[];
}

const version = 'stockade content 1';

/** Values are collected in it before they are hashed; longer ones are hashed by themselves. */
const chunkBytes = 256 * 1024;

const kind = { null: 0, integer: 1, real: 2, text: 3, blob: 4 } as const;

/** Kind and length of a value, or kind and eight bytes. */
const headBytes = 9;

/** Hashes values one behind the other. */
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

/** SQLITE_MAX_COLUMN: beside so many a result has no room for the rowid. */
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

/** In the order of their keys. Generated columns follow from the others, and may fail. */
const rowsOf = (engine: Engine, table: Table): Rows => {
  const { stored, rowid } = columnsOf(engine, table.name);
  // A table that no index may be used for is read in the order of its rowid or primary key.
  const order = table.kind === 'virtual' ? `ORDER BY ${rowid ?? '1'}` : 'NOT INDEXED';
  const select = (columns: readonly string[]) =>
    engine
      .prepare(`SELECT ${columns.map(quoted).join(', ')} FROM main.${quoted(table.name)} ${order}`)
      .iterate(noBindings, true);
  if (rowid === undefined || !hasRowids(table)) return select(stored);
  if (stored.length < columnsMax) return select([rowid, ...stored]);
  return sideBySide(select([rowid]), select(stored));
};

/** What a full-text index shows of a view may differ each time, or never end. */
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

/** Tables of ANALYZE: no user stored them, and a file that is loaded leaves its own behind. */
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
 * Reads everything within the snapshot that is open on this connection; `statistics`: those of
 * ANALYZE as well, as replicas compare them.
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
  // Shadow tables hold what their virtual table makes of batches; it is read itself.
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
