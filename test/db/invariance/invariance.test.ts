// The same log gives the same database, whatever its batches, leaders, rollbacks and kills were.
// `node test/db/invariance/invariance-main.ts --seeds 10000 --naive` runs many more.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { resultsText } from '#test/db/support.ts';
import { authorizeLog } from './authorized-log.ts';
import { drawFrom } from './draw.ts';
import { drawLog } from './hostile-log.ts';
import { runSeed } from './invariance.ts';
import { Victims } from './victims.ts';

const seeds = 20;
/** Regression seeds that once made replicas diverge or stopped the writer. */
const regressionSeeds = [7, 31, 34, 128, 129, 137, 182, 200, 202, 230, 356, 427];

const victims = new Victims(25);
after(() => victims.close());

test('the same log gives the same content, rowids and outcome chain in three variants; the naive loop does not', async (t) => {
  let naive = 0;
  const all = [...regressionSeeds, ...Array.from({ length: seeds }, (_, at) => 10_001 + at)];
  for (const seed of all) {
    const result = await runSeed(seed, { victims, naive: true });
    assert.equal(result.difference, undefined, `seed ${seed}`);
    if (result.naiveDiffers) naive += 1;
  }
  assert.ok(naive > all.length / 3, `the naive loop differed in ${naive} of ${all.length}`);
  t.diagnostic(`${victims.kills} SIGKILLs; the naive loop differed in ${naive} of ${all.length}`);
});

test('idempotency records are invariant, and no request is applied twice', async (t) => {
  for (let seed = 20_001; seed <= 20_012; seed++) {
    const { difference } = await runSeed(seed, { victims, keyed: true });
    assert.equal(difference, undefined, `seed ${seed}`);
  }
  const parent = mkdtempSync(join(tmpdir(), 'stockade-invariance-'));
  t.after(() => rmSync(parent, { recursive: true }));
  const kinds = Array.from({ length: 12 }, (_, at) => {
    const log = authorizeLog(join(parent, String(at)), drawLog(drawFrom(20_001 + at)), true);
    return [...log.outcomes.values()].map(({ kind }) => kind);
  }).flat();
  for (const kind of ['results', 'repeated', 'key-reused'] as const) {
    assert.ok(kinds.includes(kind), kind);
  }
});

test('capture does not affect the database, and batches and kills do not affect capture', async () => {
  for (let seed = 30_001; seed <= 30_005; seed++) {
    const { difference } = await runSeed(seed, { victims, captured: true });
    assert.equal(difference, undefined, `seed ${seed}`);
  }
});

test('a wide range of SQL is invariant under batches, restarts, kills and time zones', async () => {
  // With seed 21, a trigger on a shadow table crashed the process.
  for (const seed of [21, 40_001, 40_002, 40_003, 40_004, 40_005]) {
    const { difference } = await runSeed(seed, { victims, wide: true });
    assert.equal(difference, undefined, `seed ${seed}`);
  }
});

test('transactions, savepoints, pragmas and TEMP objects within requests are invariant', async () => {
  for (let seed = 50_001; seed <= 50_010; seed++) {
    const { difference } = await runSeed(seed, { victims, keyed: true, sessions: true });
    assert.equal(difference, undefined, `seed ${seed}`);
  }
});

test('generated logs mostly succeed and cover every kind of failure', () => {
  const parent = mkdtempSync(join(tmpdir(), 'stockade-invariance-'));
  try {
    const texts = Array.from({ length: 20 }, (_, at) => {
      const log = authorizeLog(join(parent, String(at)), drawLog(drawFrom(at + 1)));
      return [...log.outcomes.values()].map(resultsText);
    }).flat();
    const all = texts.join('\n');
    const succeeded = all.match(/rows_affected|"columns"/g)?.length ?? 0;
    const failed = all.match(/"error"/g)?.length ?? 0;
    assert.ok(3 * succeeded > 2 * failed, `${succeeded} done, ${failed} failed`);
    for (const kind of ['UNIQUE', 'FOREIGN KEY', 'NOT NULL', 'rowid_space', 'integer overflow']) {
      assert.ok(all.includes(kind), kind);
    }
  } finally {
    rmSync(parent, { recursive: true });
  }
});
