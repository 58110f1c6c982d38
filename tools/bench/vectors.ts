// The ten nearest of 50,000 vectors: in Stockade, in sqlite-vec on a local file, and in libSQL on a
// local file if test/orms has installed it.
import { createRequire } from 'node:module';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { load } from 'sqlite-vec';
import type { BenchCluster } from './clusters.ts';
import { elapsedMs, median } from './timing.ts';

const [rows, dimensions, rowsPerBatch, searches] = [50_000, 384, 200, 15];

/** Runs a statement, with a vector for each `?`. */
type Run = (sql: string, vectors: readonly Buffer[]) => unknown;

interface Dialect {
  readonly schema: readonly string[];
  readonly table: string;
  readonly search: string;
}

const vec0: Dialect = {
  schema: [`CREATE VIRTUAL TABLE near USING vec0(v float[${dimensions}] distance_metric=cosine)`],
  table: 'near',
  search: 'SELECT rowid FROM near WHERE v MATCH ? AND k = 10',
};
const createTable = `CREATE TABLE doc(v F32_BLOB(${dimensions}))`;
const scan: Dialect = {
  schema: [createTable],
  table: 'doc',
  search: 'SELECT rowid FROM doc ORDER BY vec_distance_cosine(v, ?) LIMIT 10',
};
const libsqlScan: Dialect = {
  ...scan,
  search: scan.search.replace('vec_distance_cosine', 'vector_distance_cos'),
};
const libsqlIndex: Dialect = {
  schema: [createTable, 'CREATE INDEX doc_v ON doc(libsql_vector_idx(v))'],
  table: 'doc',
  search: "SELECT id FROM vector_top_k('doc_v', ?, 10)",
};

const randomVector = (): Buffer =>
  Buffer.from(Float32Array.from({ length: dimensions }, () => Math.random() - 0.5).buffer);

/** Returns the seconds that the inserts took. */
const fill = async (run: Run, { schema, table }: Dialect, count: number): Promise<number> => {
  for (const sql of schema) await run(sql, []);
  let totalMs = 0;
  for (let done = 0; done < count; done += rowsPerBatch) {
    const vectors = Array.from({ length: rowsPerBatch }, randomVector);
    const sql = `INSERT INTO ${table}(v) VALUES ${vectors.map(() => '(?)').join()}`;
    totalMs += await elapsedMs(() => run(sql, vectors));
  }
  return totalMs / 1000;
};

const openLocal = (path: string, open = (file: string) => new Database(file)): Run => {
  const database = open(path);
  database.exec('PRAGMA journal_mode = WAL');
  return (sql, vectors) => {
    const statement = database.prepare(sql);
    return statement.reader ? statement.all([...vectors]) : statement.run([...vectors]);
  };
};

const withSqliteVec = (path: string): Database.Database => {
  const database = new Database(path);
  load(database);
  return database;
};

/** The package behind @libsql/client, which has better-sqlite3's API. */
const findLibsql = (): typeof Database | undefined => {
  try {
    return createRequire(join(import.meta.dirname, '../../test/orms/clients/'))('libsql');
  } catch {
    return undefined;
  }
};

/** One row of the result. */
export interface VectorResult {
  readonly name: string;
  readonly rows: number;
  /** Undefined if it searches the table of an earlier row. */
  readonly loadSeconds: number | undefined;
  readonly medianMs: number;
}

/** @param indexedRows for libSQL's own index, which takes minutes to build for all rows */
export const measureVectors = async (
  cluster: BenchCluster,
  directory: string,
  indexedRows: number,
): Promise<readonly VectorResult[]> => {
  const stockade: Run = (sql, vectors) =>
    cluster.execute([[sql, ...vectors.map((vector) => [...vector])]], '/db/request');
  const local = openLocal(join(directory, 'vec.sqlite'), withSqliteVec);
  const subjects: [name: string, run: Run, dialect: Dialect, rows: number][] = [
    ['Stockade, `vec0`', stockade, vec0, rows],
    ['Local sqlite-vec, `vec0`', local, vec0, rows],
    ['Stockade, `vector_top_k`', stockade, libsqlIndex, rows],
    ['Stockade, `vector_distance_cos`', stockade, { ...libsqlScan, schema: [] }, rows],
    ['Local sqlite-vec, `vec_distance_cosine`', local, scan, rows],
  ];
  const Libsql = findLibsql();
  if (Libsql !== undefined) {
    const open = (name: string) => openLocal(join(directory, name), (path) => new Libsql(path));
    subjects.push(
      ['Local libSQL, `vector_distance_cos`', open('scan.sqlite'), libsqlScan, rows],
      [
        'Local libSQL, `vector_top_k` (approximate)',
        open('index.sqlite'),
        libsqlIndex,
        indexedRows,
      ],
    );
  }
  const loaded = [];
  for (const [name, run, dialect, count] of subjects) {
    process.stderr.write(`loading: ${name}\n`);
    const loadSeconds = dialect.schema.length > 0 ? await fill(run, dialect, count) : undefined;
    const search = () => elapsedMs(() => run(dialect.search, [randomVector()]));
    loaded.push({ name, rows: count, loadSeconds, search, times: [] as number[] });
  }
  // In turns, so that a change in the machine's speed affects all alike.
  for (let round = 0; round < searches; round++) {
    for (const { search, times } of loaded) times.push(await search());
  }
  return loaded.map(({ times, ...result }) => ({ ...result, medianMs: median(times) }));
};
