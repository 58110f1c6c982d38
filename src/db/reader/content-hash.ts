// Hashes the logical content of a database, independently of its page layout. The encoding is
// specified in docs/internals/formats.md#database and is versioned, because replicas compare the
// digests.

import { createHash, type Hash } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { foldCase, quoteName } from '#db/sql/names.ts';
import { isInternalName } from '#db/sql/statement-class.ts';
import { nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { type Engine, noBindings, type SqlValue, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { conditionOfCode } from '#db/sqlite/damage.ts';
import { ignoreStatementError } from '#db/sqlite/machine-errors.ts';
import {
  columnsOf,
  hasRowids,
  type SchemaObject,
  type TableKind,
  tablesOf,
} from '#db/sqlite/schema-objects.ts';
import type { ContentHash } from './reply-schemas.ts';

/** The digest of one table. */
export type TableHash = ContentHash['tables'][number];

/** The digests of a database. */
export type Content = Pick<ContentHash, 'digest' | 'schemaDigest' | 'rows' | 'tables'>;

const version = 'stockade content 1';

/** Size of the buffer that batches values. Longer values are hashed directly. */
const chunkBytes = 256 * 1024;

const kind = { null: 0, integer: 1, real: 2, text: 3, blob: 4 } as const;

/** A type byte, followed by an 8-byte length or number. */
const headerBytes = 9;

/** Hashes a sequence of rows. */
class ValueHash {
  rows = 0;
  readonly #hash: Hash = createHash('sha256');
  readonly #chunk = Buffer.allocUnsafe(chunkBytes);
  readonly #view = new DataView(this.#chunk.buffer, this.#chunk.byteOffset, chunkBytes);
  #usedBytes = 0;

  addRow(values: readonly SqlValue[]): void {
    this.rows += 1;
    for (const value of values) this.#writeValue(value);
  }

  digest(): string {
    this.#flush();
    return this.#hash.digest('hex');
  }

  #writeValue(value: SqlValue): void {
    if (this.#usedBytes + headerBytes > chunkBytes) this.#flush();
    if (value === null) this.#view.setUint8(this.#usedBytes++, kind.null);
    else if (typeof value === 'bigint') {
      this.#view.setUint8(this.#usedBytes, kind.integer);
      this.#view.setBigInt64(this.#usedBytes + 1, value);
      this.#usedBytes += headerBytes;
    } else if (typeof value === 'number') {
      this.#view.setUint8(this.#usedBytes, kind.real);
      this.#view.setFloat64(this.#usedBytes + 1, value);
      this.#usedBytes += headerBytes;
    } else if (typeof value === 'string') this.#writeText(value);
    else this.#writeBytes(kind.blob, value);
  }

  #writeText(value: string): void {
    // A UTF-16 unit is at most three bytes of UTF-8.
    if (value.length * 3 > chunkBytes - headerBytes) {
      this.#writeBytes(kind.text, Buffer.from(value));
      return;
    }
    if (this.#usedBytes + headerBytes + value.length * 3 > chunkBytes) this.#flush();
    const length = this.#chunk.write(value, this.#usedBytes + headerBytes);
    this.#writeHeader(kind.text, length);
    this.#usedBytes += length;
  }

  #writeBytes(code: number, value: Uint8Array): void {
    const fits = value.length <= chunkBytes - headerBytes;
    if (!fits || this.#usedBytes + headerBytes + value.length > chunkBytes) this.#flush();
    this.#writeHeader(code, value.length);
    if (fits) {
      this.#chunk.set(value, this.#usedBytes);
      this.#usedBytes += value.length;
    } else {
      this.#flush();
      this.#hash.update(value);
    }
  }

  #writeHeader(code: number, length: number): void {
    this.#view.setUint8(this.#usedBytes, code);
    this.#view.setUint32(this.#usedBytes + 1, 0);
    this.#view.setUint32(this.#usedBytes + 5, length);
    this.#usedBytes += headerBytes;
  }

  #flush(): void {
    this.#hash.update(this.#chunk.subarray(0, this.#usedBytes));
    this.#usedBytes = 0;
  }
}

type Rows = Iterable<readonly SqlValue[]>;
type Table = SchemaObject & TableKind;

/** SQLITE_MAX_COLUMN. A table this wide needs a second query for its rowid. */
const columnsMax = 2000;

function* zipRows(left: IterableIterator<readonly SqlValue[]>, right: Rows): Rows {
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
  const { stored, rowid: alias } = columnsOf(engine, table.name);
  // The first column of a vec0 table is its key.
  const rowid = table.virtual?.module === 'vec0' ? undefined : alias;
  // NOT INDEXED forces a scan in rowid or primary key order.
  const order = table.kind === 'virtual' ? `ORDER BY ${rowid ?? '1'}` : 'NOT INDEXED';
  const select = (columns: readonly string[]) =>
    engine
      .prepare(
        `SELECT ${columns.map(quoteName).join(', ')} FROM main.${quoteName(table.name)} ${order}`,
      )
      .iterate(noBindings, true);
  if (rowid === undefined || !hasRowids(table)) return select(stored);
  if (stored.length < columnsMax) return select([rowid, ...stored]);
  return zipRows(select([rowid]), select(stored));
};

/** Whether an index's content is stored data. A view may be non-deterministic or endless. */
const hasStoredContent = (
  engine: Engine,
  { sql }: Table,
  content: string,
  tables: readonly Table[],
): boolean => {
  if (content === '') return true;
  if (tables.some(({ virtual }) => virtual?.shadowTables.includes(content))) return false;
  if (!tables.some(({ virtual, name }) => !virtual && foldCase(name) === content)) return false;
  const mentionedNames = new Set(tokensOf(sql).map((token) => nameOf(sql, token)));
  const usesComputedColumn = columnsOf(engine, content).computed.some((name) =>
    mentionedNames.has(foldCase(name)),
  );
  return !usesComputedColumn && !isStatistics(content);
};

const schemaSql = `SELECT type, name, tbl_name, sql FROM main.sqlite_schema
  WHERE substr(lower(tbl_name), 1, 10) <> '_stockade_' ORDER BY type, name`;

/** The tables of ANALYZE, which are not user data. */
const isStatistics = (name: string): boolean => /^sqlite_stat\d$/.test(name);
const schemaWithoutStatisticsSql = schemaSql.replace(
  'ORDER',
  "AND tbl_name NOT LIKE 'sqlite_stat_' ORDER",
);

const hashRows = (rows: Rows): Omit<TableHash, 'name'> => {
  const hash = new ValueHash();
  for (const row of rows) hash.addRow(row);
  return { rows: hash.rows, digest: hash.digest() };
};

/** An extension's table, and a full-text index that has no stored rows to show, count as empty. */
const hashTable = (engine: Engine, table: Table, tables: readonly Table[]): TableHash => {
  const hash = (): TableHash => ({ name: table.name, ...hashRows(rowsOf(engine, table)) });
  const content = table.virtual?.content;
  if (content === undefined && table.virtual?.isDerived !== true) return hash();
  const result =
    content !== undefined && hasStoredContent(engine, table, content, tables)
      ? ignoreStatementError(hash)
      : undefined;
  return result ?? { name: table.name, ...hashRows([]) };
};

const byBytes = (left: TableHash, right: TableHash): number =>
  Buffer.compare(Buffer.from(left.name), Buffer.from(right.name));

/**
 * Hashes the database within the connection's open transaction. With `withStatistics`, the tables
 * of ANALYZE are included, as they are when replicas are compared.
 *
 * @throws CodedError `storage_failed` when rows cannot be read
 */
export const hashContent = (engine: Engine, withStatistics = true): Content => {
  try {
    return hashDatabase(engine, withStatistics);
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    throw new CodedError('storage_failed', `reading failed: ${error.message} (${error.code})`, {
      hint: 'check the disk',
      condition: conditionOfCode(error.code),
      cause: thrown,
    });
  }
};

const hashDatabase = (engine: Engine, withStatistics: boolean): Content => {
  const schema = engine.prepare(withStatistics ? schemaSql : schemaWithoutStatisticsSql);
  const schemaDigest = hashRows(schema.iterate(noBindings, true)).digest;
  const allTables = tablesOf(engine);
  // Shadow tables depend on batching, so their virtual table is hashed instead.
  const tables = allTables
    .filter(({ kind, name }) => kind !== 'shadow' && !isInternalName(foldCase(name)))
    .filter(({ name }) => withStatistics || !isStatistics(name))
    .map((table) => hashTable(engine, table, allTables))
    .sort(byBytes);
  const totalHash = new ValueHash();
  totalHash.addRow([version, schemaDigest]);
  for (const { name, rows, digest } of tables) totalHash.addRow([name, BigInt(rows), digest]);
  const rows = tables.reduce((sum, table) => sum + table.rows, 0);
  return { digest: totalHash.digest(), schemaDigest, rows, tables };
};
