// What migrations of a large table cost an application that keeps writing.
import { statfsSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { BenchCluster } from './clusters.ts';
import { elapsedMs } from './timing.ts';

export interface MigrationCost {
  readonly name: string;
  /** The size of the database before it. */
  readonly databaseBytes: number;
  readonly seconds: number;
  /** The longest that another write waited. */
  readonly pauseSeconds: number;
  /** For how long after its end the followers were behind. */
  readonly lagSeconds: number;
  /** The most disk space that all nodes together used beyond what they had before. */
  readonly extraBytes: number;
  readonly leaderChanges: number;
}

const loadRows = 100_000;
const stepRows = 10_000;
const sampleMs = 100;

const columns = '(id INTEGER PRIMARY KEY, account INTEGER, created INTEGER, email TEXT, note TEXT)';
const appendRows = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${loadRows})
  INSERT INTO visit (account, created, email, note)
  SELECT i * 7919 % 50000, i, printf('U%d@example.com', (i + ?1) * 48271 % 2147483647), printf('%090d', i) FROM n`;

const rebuild = [
  `CREATE TABLE new_visit ${columns} STRICT`,
  'INSERT INTO new_visit (id, account, created, email, note) SELECT * FROM visit',
  'DROP TABLE visit',
  'ALTER TABLE new_visit RENAME TO visit',
  'CREATE INDEX visit_email ON visit (email)',
];

/** @param directory on the file system of the nodes, to which nothing else should write */
export async function* migrations(
  cluster: BenchCluster,
  directory: string,
  rows: number,
): AsyncGenerator<MigrationCost> {
  const { execute, settle } = cluster;
  const migrate = (...statements: readonly string[]) =>
    execute(statements, '/db/execute?transaction&timeout=10m');
  const inSteps = async (sql: string, lastId: number): Promise<void> => {
    for (let id = 0; id < lastId; id += stepRows) await execute([[sql, id, id + stepRows]]);
  };
  await execute([`CREATE TABLE visit ${columns}`]);
  for (let loaded = 0; loaded < rows; loaded += loadRows) {
    if (loaded % (10 * loadRows) === 0) process.stderr.write(`loaded ${loaded} of ${rows} rows\n`);
    await execute([[appendRows, loaded]]);
  }
  await settle();
  const steps: Readonly<Record<string, () => Promise<void>>> = {
    'Backfilling a third, in steps': () =>
      inSteps('UPDATE visit SET email = lower(email) WHERE id > ? AND id <= ?', rows / 3),
    '`CREATE INDEX`': () => migrate('CREATE INDEX visit_email ON visit (email)'),
    'Rebuilding the table and its index': () => migrate(...rebuild),
    'Deleting a twentieth, in steps': () =>
      inSteps('DELETE FROM visit WHERE id > ? AND id <= ?', rows / 20),
    '`VACUUM`': () => execute(['VACUUM'], '/db/execute?timeout=10m'),
  };
  for (const [name, work] of Object.entries(steps))
    yield { name, ...(await measure(cluster, directory, work)) };
}

const measure = async (
  { execute, get, settle }: BenchCluster,
  directory: string,
  work: () => Promise<void>,
): Promise<Omit<MigrationCost, 'name'>> => {
  const metric = async (name: string): Promise<number> =>
    Number(new RegExp(`^stockade_${name} (.+)`, 'm').exec(await get('/metrics'))?.[1]);
  const freeBytes = (): number => {
    const { bfree, bsize } = statfsSync(directory);
    return bfree * bsize;
  };
  const databaseBytes = await metric('database_bytes');
  const term = await metric('raft_term');
  const freeBefore = freeBytes();
  let extraBytes = 0;
  using _sampler = setInterval(() => {
    extraBytes = Math.max(extraBytes, freeBefore - freeBytes());
  }, sampleMs);

  let isDone = false;
  const longestWriteMs = async (): Promise<number> => {
    const write = () =>
      execute(['UPDATE item SET amount = amount + 1 WHERE id = 1'], '/db/execute?timeout=10m');
    let longestMs = 0;
    for (; !isDone; await delay(sampleMs)) longestMs = Math.max(longestMs, await elapsedMs(write));
    return longestMs;
  };
  const working = elapsedMs(work).finally(() => {
    isDone = true;
  });
  const [ms, pauseMs] = await Promise.all([working, longestWriteMs()]);
  const lagMs = await elapsedMs(settle);
  return {
    databaseBytes,
    seconds: ms / 1000,
    pauseSeconds: pauseMs / 1000,
    lagSeconds: lagMs / 1000,
    extraBytes,
    leaderChanges: (await metric('raft_term')) - term,
  };
};
