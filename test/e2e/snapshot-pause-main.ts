// Measures how long one client's writes wait while a leader makes a snapshot of a large database
// and sends it, and the follower checks and adopts it: three nodes, on the processors and the disk
// of one machine. Prints lines for docs/PERFORMANCE.md.
//
//   node tools/run.mjs test/e2e/snapshot-pause-main.ts [--rows N] [--rounds N]
import assert from 'node:assert/strict';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Cluster, eventually } from './cluster.ts';
import { load, makeDatabase, writesUntil } from './large-database.ts';
import { ended, endedPid, startNode } from './run-node.ts';

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '4000000' },
    rounds: { type: 'string', default: '5' },
  },
});

/** Without a snapshot, for comparison; and as long before, until what came before is over. */
const quietMs = 8000;

/** Behind the adoption the old database is removed, and its room given back. */
const tidyingMs = 4000;

const print = (text: string): void => {
  process.stdout.write(`${text}\n`);
};

const cluster = await Cluster.startSteady(['--no-restart']);
const endings: (() => unknown)[] = [];
try {
  const leader = (await cluster.leading()).at;
  const follower = (leader + 1) % 3;
  const away = cluster.file.nodes[follower];
  assert.ok(away !== undefined);
  await endedPid(away.pid, 'SIGKILL');
  const file = makeDatabase(join(cluster.directory, '..'), Number(values.rows));
  print(`${values.rows} rows, ${(statSync(file).size / 1e6).toFixed(0)} MB`);
  await load(cluster, leader, file);
  const generation = (): string => readFileSync(join(away.data, 'db', 'CURRENT'), 'utf8');
  for (let round = 0; round < Number(values.rounds); round += 1) {
    await writesUntil(cluster, leader, pause(quietMs));
    print(`without a snapshot: ${await writesUntil(cluster, leader, pause(quietMs))}`);
    const trimmed = await cluster.ask(leader, '/snapshot?trailing_logs=1', { method: 'POST' });
    assert.equal(trimmed.status, 200, trimmed.text);
    const [before, sinceMs] = [generation(), performance.now()];
    const node = startNode({ after: (end: () => unknown) => void endings.push(end) }, away.config);
    // That would be the work of another machine.
    const started = eventually('it answers', () =>
      cluster.ask(follower, '/readyz', { user: undefined }).catch(() => undefined),
    );
    print(`while the follower starts: ${await writesUntil(cluster, leader, started)}`);
    const adopted = eventually('it is adopted', () => Promise.resolve(generation() !== before));
    const tidied = adopted.then(() => pause(tidyingMs));
    const writes = await writesUntil(cluster, leader, tidied);
    assert.match(generation(), /^i/, 'it came by a snapshot');
    print(`with a snapshot (${((performance.now() - sinceMs) / 1000).toFixed(1)} s): ${writes}`);
    await ended(node, 'SIGTERM');
  }
} finally {
  for (const end of endings) end();
  await cluster.remove();
}
