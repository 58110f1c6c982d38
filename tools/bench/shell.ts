// What the shell takes to start, to import a CSV file and to export one, and what the commands take
// that move a whole database.
import { execFile } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { runtimeOf } from '#test/e2e/support/old-release.ts';
import type { BenchCluster } from './clusters.ts';
import { cpuMicrosecondsOf } from './process-tree.ts';
import { elapsedMs, inOrderOfRound } from './timing.ts';

export interface ShellOptions {
  readonly importRows: number;
  readonly exportRows: number;
  readonly backupRows: number;
  readonly rounds: number;
  /** A regular expression for the names of the workloads to run. */
  readonly only: string;
}

/** A cluster, and the build of `stockade` that runs it. */
export interface ShellSubject {
  readonly cluster: BenchCluster;
  readonly program: string;
  /** That of `stockade up`. */
  readonly directory: string;
}

/** One figure for each round. CPU time is that of the shell and of all nodes. */
export interface ShellCosts {
  readonly ms: number[];
  readonly cpuMs: number[];
}

interface Workload {
  readonly name: string;
  readonly columns: string;
  readonly rowCount: number;
  /** The fields of a row, as SQL about its number `n`. */
  readonly row: string;
  readonly kind: 'import' | 'export' | 'backup' | 'dump' | 'restore';
}

const run = promisify(execFile);

const short = {
  columns: 'id INTEGER PRIMARY KEY, kind INTEGER, name TEXT, city TEXT, price REAL, note INTEGER',
  row: "n, n % 97, 'name' || n, 'city' || (n % 500), n / 4.0, NULL",
};

const indexes = ['name', 'city'].map((name) => `CREATE INDEX sale_${name} ON sale(${name})`);

const wideColumns = Array.from({ length: 60 }, (_, at) => `c${at}`);
const wide = {
  columns: wideColumns.map((name) => `${name} TEXT`).join(),
  row: wideColumns.map((name) => `'the text of ${name}, in row ' || n`).join(),
};

const workloadsOf = ({ importRows, exportRows, backupRows }: ShellOptions): readonly Workload[] => [
  { name: 'One query', kind: 'export', rowCount: 1, ...short },
  { name: '`.import` of short rows', kind: 'import', rowCount: importRows, ...short },
  { name: 'CSV of short rows', kind: 'export', rowCount: exportRows, ...short },
  { name: '`.import` of 60 columns', kind: 'import', rowCount: importRows / 50, ...wide },
  { name: 'CSV of 60 columns', kind: 'export', rowCount: exportRows / 20, ...wide },
  { name: '`stockade backup`', kind: 'backup', rowCount: backupRows, ...short },
  { name: '`stockade dump`', kind: 'dump', rowCount: backupRows, ...short },
  { name: '`stockade restore`', kind: 'restore', rowCount: backupRows, ...short },
];

const measure = async (
  { cluster, program, directory }: ShellSubject,
  [name = '', ...args]: readonly string[],
  costs: ShellCosts = { ms: [], cpuMs: [] },
): Promise<void> => {
  await cluster.settle();
  // The shell's time counts as that of this process, once it has ended.
  const cpuBefore = cpuMicrosecondsOf([process.pid, ...cluster.pids]);
  const command = [program, name, '--data', directory, ...args];
  costs.ms.push(await elapsedMs(() => run(runtimeOf(program), command, { maxBuffer: 2 ** 30 })));
  await cluster.settle();
  costs.cpuMs.push((cpuMicrosecondsOf([process.pid, ...cluster.pids]) - cpuBefore) / 1000);
};

/** Yields the costs of each workload, in the order of `subjects`. */
export async function* shellCosts(
  subjects: readonly ShellSubject[],
  scratch: string,
  options: ShellOptions,
): AsyncGenerator<{ name: string; rowCount: number; costs: readonly ShellCosts[] }> {
  const [csv = '', database = '', saved = ''] = ['rows.csv', 'rows.sqlite', 'saved'].map((name) =>
    join(scratch, name),
  );
  const commands = {
    import: ['shell', `.import ${csv} sale`],
    export: ['shell', '-csv', 'SELECT * FROM sale'],
    backup: ['backup', saved],
    dump: ['dump', saved],
    restore: ['restore', database, '--force'],
  };
  for (const { name, kind, columns, row, rowCount } of workloadsOf(options)) {
    if (!name.match(options.only)) continue;
    const select = `WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n + 1 FROM c WHERE n < ${rowCount}) SELECT ${row} FROM c`;
    const create = ['DROP TABLE IF EXISTS sale', `CREATE TABLE sale(${columns})`];
    const fill = [...create, `INSERT INTO sale ${select}`];
    if (kind === 'import')
      writeFileSync(
        csv,
        (await run('sqlite3', ['-csv', '', select], { maxBuffer: 2 ** 30 })).stdout,
      );
    else if (kind === 'export') for (const { cluster } of subjects) await cluster.execute(fill);
    else if (!existsSync(database)) {
      await run('sqlite3', [database, ...fill, ...indexes]);
      for (const subject of subjects) await measure(subject, commands.restore);
    }
    const args = commands[kind];
    const runs = subjects.map((subject) => {
      const costs: ShellCosts = { ms: [], cpuMs: [] };
      return { subject, costs };
    });
    for (let round = 0; round < options.rounds; round++) {
      for (const { subject, costs } of inOrderOfRound(runs, round)) {
        if (kind === 'import') await subject.cluster.execute(create);
        await measure(subject, args, costs);
      }
    }
    yield { name, rowCount, costs: runs.map(({ costs }) => costs) };
  }
}
