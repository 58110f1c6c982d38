// How evenly a server writes: full-speed writes for a while, with overlapping reads beside them,
// how long the longest write took, and how large SQLite's write-ahead log grew. Looks at the files
// of a local node, so it works on a cluster.json only.
import { readdirSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { Agent } from 'node:https';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { ask, targetFrom } from '../server-target.ts';
import { percentile } from './figures.ts';

const help = `usage: node tools/run.mjs tools/bench/pauses.ts CLUSTER.JSON [options]

  --seconds N   how long (60)
  --writers N   writers, each with bulks of 100 rows of 100 bytes (16)
  --readers N   readers, each with one read after the other (4)
  --read-rows N each looks at N * N * N combinations: 300 take seconds, 30 milliseconds (300)

exit codes: 0 measured, 1 failed, 2 wrong usage
`;

const sampleMs = 20;
const bulkRows = 100;

/** So many of the writes that took longer than this are told, with their time. */
const [pausesTold, pauseMs] = [20, 50];

const readOf = (rows: number): string =>
  'SELECT count(*) FROM bench_numbers a, bench_numbers b, bench_numbers c ' +
  `WHERE a.n < ${rows} AND b.n < ${rows} AND c.n < ${rows} AND a.n + b.n + c.n = 7`;

const walBytes = (dataDirectory: string): number => {
  const generations = join(dataDirectory, 'db');
  return readdirSync(generations, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map((entry) => join(generations, entry.name, 'state.sqlite-wal'))
    .map((path) => statSync(path, { throwIfNoEntry: false })?.size ?? 0)
    .reduce((left, right) => Math.max(left, right), 0);
};

interface Load {
  readonly seconds: number;
  readonly writers: number;
  readonly readers: number;
  readonly readRows: number;
}

const measure = async (file: string, { seconds, writers, readers, readRows }: Load) => {
  // With a handshake for each request the server would not come near its full speed.
  const target = { ...(await targetFrom({ place: file })), agent: new Agent({ keepAlive: true }) };
  const cluster = JSON.parse(await readFile(file, 'utf8')) as {
    nodes: { url: string; data: string }[];
  };
  const data = cluster.nodes.find(({ url }) => url === target.url.origin)?.data ?? dirname(file);
  const execute = async (body: string): Promise<void> => {
    const answer = await ask(target, 'POST', '/db/execute', body);
    if (answer.status !== 200) throw new Error(answer.body.toString('utf8'));
  };
  await execute(
    JSON.stringify([
      'CREATE TABLE IF NOT EXISTS bench_pauses(id INTEGER PRIMARY KEY, text TEXT)',
      'CREATE TABLE IF NOT EXISTS bench_numbers(n INTEGER PRIMARY KEY)',
    ]),
  );
  await execute(
    JSON.stringify(
      Array.from({ length: 300 }, (_, n) => ['INSERT OR IGNORE INTO bench_numbers VALUES(?)', n]),
    ),
  );
  const since = performance.now();
  const until = since + seconds * 1000;
  const pauses: string[] = [];
  const times: number[] = [];
  let walMax = 0;
  let reads = 0;
  let readsEnded = 0;
  const row = ['INSERT INTO bench_pauses(text) VALUES(?)', 'x'.repeat(100)];
  const bulk = JSON.stringify(Array.from({ length: bulkRows }, () => row));
  // The first time it is judged and its code compiled, which is no pause of a server at work.
  await execute(bulk);
  const write = async (): Promise<void> => {
    while (performance.now() < until) {
      const from = performance.now();
      await execute(bulk);
      const ms = performance.now() - from;
      times.push(ms);
      if (ms > pauseMs) pauses.push(`${ms.toFixed(0)} at ${((from - since) / 1000).toFixed(1)} s`);
    }
  };
  const read = async (): Promise<void> => {
    while (performance.now() < until) {
      const path = `/db/query?level=none&q=${encodeURIComponent(readOf(readRows))}`;
      const answer = await ask(target, 'GET', path);
      reads += 1;
      if (answer.body.includes('"error"')) readsEnded += 1;
    }
  };
  const sampler = setInterval(() => {
    walMax = Math.max(walMax, walBytes(data));
  }, sampleMs);
  await Promise.all([
    ...Array.from({ length: writers }, write),
    ...Array.from({ length: readers }, read),
  ]);
  clearInterval(sampler);
  const sorted = Float64Array.from(times).sort();
  const at = (share: number): string => percentile(sorted, share).toFixed(1);
  process.stdout.write(
    `${seconds} s, ${writers} writers, ${readers} readers: ${times.length * bulkRows} rows, ` +
      `a write p50 ${at(0.5)}, p99 ${at(0.99)}, p99.9 ${at(0.999)}, max ${at(1)} ms; ` +
      `${reads} reads, ${readsEnded} ended; write-ahead log at most ${(walMax / 2 ** 20).toFixed(0)} MiB\n`,
  );
  process.stdout.write(
    `${pauses.length} over ${pauseMs} ms: ${pauses.slice(0, pausesTold).join(', ')}\n`,
  );
};

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: 'string', default: '60' },
    writers: { type: 'string', default: '16' },
    readers: { type: 'string', default: '4' },
    'read-rows': { type: 'string', default: '300' },
    help: { type: 'boolean', default: false },
  },
});
const [file] = positionals;
if (values.help || file === undefined) {
  process.stdout.write(help);
  process.exitCode = values.help ? 0 : 2;
} else {
  await measure(file, {
    seconds: Number(values.seconds),
    writers: Number(values.writers),
    readers: Number(values.readers),
    readRows: Number(values['read-rows']),
  });
}
