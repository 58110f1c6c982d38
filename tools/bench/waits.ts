// What applications and operators wait for: schema changes, interactive transactions and loads.
// Each is compared with something simpler, in the same run.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { BenchCluster } from './clusters.ts';
import { cpuMicrosecondsOf } from './process-tree.ts';
import { elapsedMs, median } from './timing.ts';
import { rows } from './workloads.ts';

export interface Comparison {
  readonly name: string;
  readonly ms: number;
  readonly baseline: string;
  readonly baselineMs: number;
}

const rounds = 40;
const clients = 16;

const randomKey = (): number => 1 + Math.floor(Math.random() * rows);
const update = (key: number) => ['UPDATE item SET amount = amount + 1 WHERE id = ?', key];

const createTable = (number: number): string =>
  `CREATE TABLE IF NOT EXISTS table${number} (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE,
    parent INTEGER REFERENCES table0, created TEXT DEFAULT CURRENT_TIMESTAMP)`;

/** The median time of DDL, as the schema grows to each of these numbers of tables. */
export async function* schemaChanges(
  { execute, settle }: BenchCluster,
  sizes: readonly number[],
): AsyncGenerator<Comparison> {
  let tables = 0;
  /** Alternates with writes, so that the first write after a change is paid for too. */
  const compare = async (name: string, sql: () => string): Promise<Comparison> => {
    const [changes, writes]: [number[], number[]] = [[], []];
    const write = () => elapsedMs(() => execute([update(randomKey())]));
    await settle();
    // Enough that the median is not affected by the changes before them.
    for (let round = 0; round < 10 * rounds; round++) writes.push(await write());
    for (let round = 0; round < rounds; round++) {
      changes.push((await elapsedMs(() => execute([sql()]))) + (await write()));
    }
    const baselineMs = median(writes);
    return { name, ms: median(changes) - baselineMs, baseline: 'one write', baselineMs };
  };
  for (let round = 0; round < 2000; round++) await execute([update(randomKey())]);
  for (const size of sizes) {
    const missing = Math.max(0, size - tables);
    await execute(Array.from({ length: missing }, () => createTable(tables++)));
    const among = `among ${size.toLocaleString('en')} tables`;
    yield await compare(`\`CREATE TABLE IF NOT EXISTS\` of an existing one, ${among}`, () =>
      createTable(0),
    );
    yield await compare(`\`CREATE TABLE\`, ${among}`, () => createTable(tables++));
  }
}

/** The CPU time of the cluster for adding many columns in one transaction, and one by one. */
export async function* columnsInTransaction(cluster: BenchCluster): AsyncGenerator<Comparison> {
  const { execute, post, settle, pids } = cluster;
  const [tables, columns] = [50, 200];
  const cpuMsOfAdding = async (name: string, isTransaction: boolean): Promise<number> => {
    const names = Array.from({ length: tables }, (_, at) => `${name}${at}`);
    await execute(names.map((table) => `CREATE TABLE ${table} (id INTEGER PRIMARY KEY, a, b)`));
    await settle();
    const before = cpuMicrosecondsOf(pids);
    const path = isTransaction
      ? `/db/transaction/${JSON.parse(await post('/db/transaction')).id}`
      : '/db/execute';
    for (let column = 0; column < columns; column++)
      await execute([`ALTER TABLE ${names[column % tables]} ADD COLUMN c${column}`], path);
    if (isTransaction) await post(`${path}/commit`);
    await settle();
    const cpuMs = (cpuMicrosecondsOf(pids) - before) / 1000;
    await execute(names.map((table) => `DROP TABLE ${table}`));
    return cpuMs;
  };
  yield {
    name: `CPU time of ${columns} \`ADD COLUMN\` in a transaction`,
    ms: await cpuMsOfAdding('together', true),
    baseline: 'one by one',
    baselineMs: await cpuMsOfAdding('singly', false),
  };
}

/** The CPU time of the cluster for many savepoints in one transaction, and for a tenth of them. */
export async function* savepoints(cluster: BenchCluster): AsyncGenerator<Comparison> {
  const { execute, settle, pids } = cluster;
  let number = 0;
  for (const [shape, isReleased] of [
    ['each released', true],
    ['nested', false],
  ] as const) {
    const block = () => {
      const name = `s${number++}`;
      return [`SAVEPOINT ${name}`, update(randomKey()), ...(isReleased ? [`RELEASE ${name}`] : [])];
    };
    const cpuMsOf = async (count: number): Promise<number> => {
      const before = cpuMicrosecondsOf(pids);
      await execute(['BEGIN', ...Array.from({ length: count }, block).flat(), 'COMMIT']);
      await settle();
      return (cpuMicrosecondsOf(pids) - before) / 1000;
    };
    const [many, few]: [number[], number[]] = [[], []];
    for (let round = 0; round < 5; round++) {
      many.push(await cpuMsOf(3000));
      few.push(await cpuMsOf(300));
    }
    const name = `CPU time of 3,000 savepoints, ${shape}`;
    yield { name, ms: median(many), baseline: '300', baselineMs: median(few) };
  }
}

/** The time between two completions, while all clients repeat `work`. */
const intervalMs = async (work: () => Promise<unknown>, seconds: number): Promise<number> => {
  const endMs = performance.now() + seconds * 1000;
  let count = 0;
  const repeat = async (): Promise<void> => {
    for (; performance.now() < endMs; count++) await work();
  };
  return (await elapsedMs(() => Promise.all(Array.from({ length: clients }, repeat)))) / count;
};

export async function* transactions({ execute, post }: BenchCluster): AsyncGenerator<Comparison> {
  const transact = async (): Promise<void> => {
    const key = randomKey();
    const path = `/db/transaction/${JSON.parse(await post('/db/transaction')).id}`;
    await execute([['SELECT amount FROM item WHERE id = ?', key]], path);
    await execute([update(key)], path);
    await post(`${path}/commit`);
  };
  const [interactive, single]: [number[], number[]] = [[], []];
  for (let round = 0; round < 5; round++) {
    interactive.push(await intervalMs(transact, 3));
    single.push(await intervalMs(() => execute([update(randomKey())]), 3));
  }
  yield {
    name: `Interactive transactions (read, update, commit), ${clients} clients`,
    ms: median(interactive),
    baseline: 'single writes',
    baselineMs: median(single),
  };
}

const fillSql = `CREATE TABLE message (id INTEGER PRIMARY KEY, sender INTEGER, sent REAL, body TEXT);
  CREATE INDEX message_sender ON message (sender);
  INSERT INTO message SELECT value, abs(random() % 10000), value / 8.0, hex(randomblob(80))
    FROM generate_series(1, 550000)`;

/** Replaces the cluster's database. Needs `sqlite3`. */
export async function* loads(
  { post, settle }: BenchCluster,
  directory: string,
): AsyncGenerator<Comparison> {
  const sqlite3 = (...args: readonly string[]) => execFileSync('sqlite3', args, { cwd: directory });
  const load = async (file: string, type: string): Promise<number> => {
    const body = readFileSync(join(directory, file));
    await settle();
    const ms = await elapsedMs(() => post('/db/load?replace', body, type));
    await settle();
    return ms;
  };
  sqlite3('source.sqlite', fillSql, '.output source.sql', '.dump');
  yield {
    name: 'Loading a dump of 110 MB',
    ms: await load('source.sql', 'text/plain'),
    baseline: '`sqlite3`',
    baselineMs: await elapsedMs(() => sqlite3('dumped.sqlite', '.read source.sql')),
  };
  yield {
    name: 'Loading a database file of 110 MB',
    ms: await load('source.sqlite', 'application/octet-stream'),
    baseline: 'copying and checking it with `sqlite3`',
    baselineMs: await elapsedMs(() => {
      sqlite3('source.sqlite', '.backup copy.sqlite');
      sqlite3('copy.sqlite', 'PRAGMA integrity_check');
    }),
  };
}
