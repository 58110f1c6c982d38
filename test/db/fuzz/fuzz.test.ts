// The guard against random SQL; `node test/db/fuzz/fuzz-main.ts --cases 400000` draws many more.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { drawFrom } from '../invariance/draw.ts';
import { findings } from './findings.ts';
import { fuzz } from './fuzz.ts';
import { Oracle } from './oracle.ts';
import { applyTexts } from './writer-fuzz.ts';

const cases = 3000;

const openOracle = (t: TestContext): Oracle => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-fuzz-'));
  const oracle = new Oracle(directory);
  t.after(() => {
    oracle.close();
    rmSync(directory, { recursive: true });
  });
  return oracle;
};

test('SQL-41 nothing that the guard allows reaches beyond its verdict when it is run', (t) => {
  const escapes: string[] = [];
  const counts = fuzz(openOracle(t), drawFrom(1), cases, {
    onEscape: (text, why) => escapes.push(`${why}: ${JSON.stringify(text)}`),
  });
  assert.deepEqual(escapes, []);
  // It is worth something only while a good part of what it draws is allowed.
  assert.ok(counts.allowed > cases / 10, JSON.stringify(counts));
});

test('nothing that the guard allows stops a writer, or the reader that judges what comes next', () => {
  for (const seed of [10, 11]) {
    const { applied, problem } = applyTexts(seed, 600);
    assert.equal(problem, undefined, `seed ${seed}`);
    assert.ok(applied > 30, `seed ${seed}: ${applied}`);
  }
});

test('SQL-41 what was found once stays refused, or is harmless when it is run', (t) => {
  const oracle = openOracle(t);
  for (const [why, text] of findings) {
    const authorization = oracle.authorize(text);
    if (why.startsWith('stored')) assert.equal(authorization.kind, 'refused', text);
    if (authorization.kind === 'allowed') {
      assert.equal(oracle.violationOf(text, authorization), undefined, text);
    }
  }
});

test('SQL-41 the oracle sees what the guard would have to miss', (t) => {
  const oracle = openOracle(t);
  const careless = (text: string): string | undefined =>
    oracle.violationOf(text, {
      kind: 'allowed',
      access: 'read',
      returnsRows: false,
      parameters: 0,
      reads: [],
      writes: [],
      frees: false,
      unordered: false,
      vacuum: false,
      ofRequest: false,
    });
  for (const text of [
    "ATTACH ':memory:' AS z",
    'PRAGMA ignore_check_constraints = ON',
    'SAVEPOINT x',
    'CREATE TEMP TABLE x(a)',
    'INSERT INTO t(a) VALUES(1)',
    'DELETE FROM _stockade_meta',
  ]) {
    assert.notEqual(careless(text), undefined, text);
  }
});
