// Measures how long a node with a large database is away after SIGKILL: from the start of its
// process to the first row that it serves and to the first write it takes, with the CPU time that
// all its processes had used by then. Prints lines for docs/PERFORMANCE.md.
//
//   node tools/run.mjs test/e2e/restart-main.ts [--rows N] [--rounds N] [--backup] [--password]
//     [--program FILE] [--vs FILE]
//
// `--password`: the one who asks has a password and not a certificate. `--backup`: then also the
// longest write while a backup is made and sent. `--program`: another main program,
// as that of the package (`npm run package`): build/package/src/cli/main.js. `--vs`: a second one,
// in turns with the first on the same data; then medians.
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { request } from 'node:https';
import { connect } from 'node:net';
import { loadavg, tmpdir } from 'node:os';
import { resolve as absolute, dirname, join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { parseArgs } from 'node:util';
import { percentile } from '../../tools/bench/figures.ts';
import { cpuMicrosecondsOf } from '../../tools/bench/process-tree.ts';
import { stockadeProgram } from '../programs.ts';
import { Cluster, eventually } from './cluster.ts';
import { load, makeDatabase, writesUntil } from './large-database.ts';

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '4000000' },
    rounds: { type: 'string', default: '5' },
    backup: { type: 'boolean', default: false },
    password: { type: 'boolean', default: false },
    program: { type: 'string', default: stockadeProgram },
    vs: { type: 'string', default: '' },
  },
});
const [rows, rounds] = [Number(values.rows), Number(values.rounds)];
const print = (text: string): void => {
  process.stdout.write(`${text}\n`);
};

/** Where src/io/code-cache.ts has it; a node refuses any other. */
const codeCacheOf = (program: string): string =>
  absolute(dirname(program), '..', '..', 'build', 'code-cache');

const directory = mkdtempSync(join(tmpdir(), 'stockade-restart-'));

/** Some 10 MiB of writes, the last of which are still in SQLite's write-ahead log. */
const fillLog = async (cluster: Cluster): Promise<void> => {
  const rowsOfBulk = Array.from({ length: 100 }, () => [
    'INSERT INTO big(a, text) VALUES(?, ?)',
    1,
    'x'.repeat(500),
  ]);
  for (let bulk = 0; bulk < 200; bulk += 1) await cluster.execute(0, rowsOfBulk);
};

/** Who asks: by certificate, because a password costs a hash of 0.3 s at its first use. */
const identity = ({ file, password }: Cluster) => ({
  agent: false,
  ...(values.password ? { auth: `admin:${password}` } : {}),
  secureContext: createSecureContext({
    ca: readFileSync(file.ca),
    ...(values.password
      ? {}
      : { cert: readFileSync(file.admin.certificate), key: readFileSync(file.admin.key) }),
  }),
});

/** Nobody knocks before: who measures shares the processors with what is measured. */
const quietMs = 250;

const cpuMs = (pid: number): number => Math.round((cpuMicrosecondsOf([pid]) ?? 0) / 1000);

interface Restarted {
  readonly pid: number;
  readonly readMs: number;
  readonly cpuMs: number;
}

const restart = async (
  cluster: Cluster,
  config: string,
  pid: number,
  program: string,
): Promise<Restarted> => {
  process.kill(pid, 'SIGKILL');
  await eventually('it is gone', () => {
    try {
      process.kill(pid, 0);
      return Promise.resolve(false);
    } catch {
      return Promise.resolve(true);
    }
  });
  const who = identity(cluster);
  const since = performance.now();
  const child = spawn(
    process.execPath,
    ['--disable-warning=ExperimentalWarning', program, 'run', '--config', config],
    {
      stdio: ['ignore', 'ignore', 'ignore'],
      env: { PATH: '/usr/bin:/bin', NODE_COMPILE_CACHE: codeCacheOf(program) },
    },
  );
  child.once('exit', (code) => {
    if (code !== null) throw new Error(`${program} ended with ${code}`);
  });
  const next = child.pid ?? 0;
  const serves = (path: string, body?: string): Promise<boolean> =>
    new Promise((resolve) => {
      const asked = request(new URL(path, cluster.file.nodes[0]?.url), {
        ...who,
        method: body === undefined ? 'GET' : 'POST',
        headers: body === undefined ? {} : { 'content-type': 'application/json' },
      });
      asked.on('error', () => resolve(false));
      asked.on('response', (answer) => {
        let text = '';
        answer.on('data', (chunk: Buffer) => {
          text += chunk.toString();
        });
        answer.on('end', () => resolve(answer.statusCode === 200 && !text.includes('"error"')));
      });
      asked.end(body);
    });
  const read = '/db/query?level=none&q=SELECT+text+FROM+big+WHERE+id=77';
  const port = Number(new URL(cluster.file.nodes[0]?.url ?? '').port);
  await new Promise((resolve) => setTimeout(resolve, quietMs));
  while (!(await listens(port))) await new Promise((resolve) => setTimeout(resolve, 5));
  while (!(await serves(read))) await new Promise((resolve) => setTimeout(resolve, 2));
  const readMs = performance.now() - since;
  const cpu = cpuMs(next);
  const write = JSON.stringify([['INSERT INTO big(a) VALUES(?)', 1]]);
  while (!(await serves('/db/execute', write)))
    await new Promise((resolve) => setTimeout(resolve, 2));
  const writeMs = performance.now() - since;
  print(
    `serves a row after ${readMs.toFixed(0)} ms (CPU of all its processes ${cpu} ms), takes a write after ${writeMs.toFixed(0)} ms; load ${loadavg()[0]?.toFixed(1)}`,
  );
  return { pid: next, readMs, cpuMs: cpu };
};

const median = (numbers: readonly number[]): string =>
  percentile(Float64Array.from(numbers).sort(), 0.5).toFixed(0);

const fetching = `
const [url, ca, auth] = process.argv.slice(1);
const { readFileSync } = await import('node:fs');
const { request } = await import('node:https');
request(url, { ca: readFileSync(ca), auth }, (answer) => {
  answer.resume();
  answer.on('end', () => process.exit(answer.statusCode === 200 ? 0 : 1));
}).end();`;

/** In a process of its own: what it does with 300 MB must not hold up who measures here. */
const fetchBackup = (cluster: Cluster): Promise<void> => {
  const url = new URL('/db/backup', cluster.file.nodes[0]?.url).href;
  const words = ['--input-type=module', '-e', fetching, url, cluster.file.ca];
  const child = spawn(process.execPath, [...words, `admin:${cluster.password}`]);
  return new Promise((resolve, reject) => {
    child.on('exit', (code) => (code === 0 ? resolve() : reject(new Error('no backup'))));
  });
};

/** A port that is not listened on refuses at once, which costs less than a request that fails. */
const listens = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => {
      socket.destroy();
      resolve(true);
    });
    socket.on('error', () => resolve(false));
  });

const cluster = await Cluster.start(1, ['--no-restart'], directory);
let pid = cluster.file.nodes[0]?.pid ?? 0;
try {
  const file = makeDatabase(directory, rows);
  print(`${rows} rows, ${(statSync(file).size / 1e6).toFixed(0)} MB`);
  await load(cluster, 0, file);
  const config = cluster.file.nodes[0]?.config ?? '';
  if (values.backup) {
    // A new reader starts, and the file system lets go of three times the database.
    const settled = new Promise((resolve) => setTimeout(resolve, 10_000));
    print(`behind the load: ${await writesUntil(cluster, 0, settled)}`);
    const quiet = writesUntil(cluster, 0, new Promise((resolve) => setTimeout(resolve, 5000)));
    print(`nothing else: ${await quiet}`);
    const backup = fetchBackup(cluster);
    print(`while a backup is made and sent: ${await writesUntil(cluster, 0, backup)}`);
  }
  const programs = [values.program, values.vs].filter((program) => program !== '');
  const all: Restarted[][] = programs.map(() => []);
  for (const program of programs) {
    // Not counted: a program keeps its compiled code when it has run for three seconds.
    ({ pid } = await restart(cluster, config, pid, program));
    await new Promise((resolve) => setTimeout(resolve, 4500));
  }
  for (let round = 0; round < rounds; round += 1) {
    for (const [at, program] of programs.entries()) {
      await fillLog(cluster);
      const restarted = await restart(cluster, config, pid, program);
      pid = restarted.pid;
      all[at]?.push(restarted);
    }
  }
  for (const [at, program] of programs.entries()) {
    const [readMs, cpu] = [all[at]?.map((one) => one.readMs), all[at]?.map((one) => one.cpuMs)];
    print(`median ${median(readMs ?? [])} ms, CPU ${median(cpu ?? [])} ms: ${program}`);
  }
} finally {
  process.kill(pid, 'SIGKILL');
  await cluster.stop().catch(() => undefined);
  rmSync(directory, { recursive: true, force: true });
}
