// A short fuzz run. For a longer one, use `node test/db/fuzz/fuzz-main.ts --cases 400000`.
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

test('SQL-41 an allowed statement does no more than its authorization result says', (t) => {
  const escapes: string[] = [];
  const counts = fuzz(openOracle(t), drawFrom(1), cases, {
    onEscape: (text, reason) => escapes.push(`${reason}: ${JSON.stringify(text)}`),
  });
  assert.deepEqual(escapes, []);
  // The test is meaningful only if many texts are allowed.
  assert.ok(counts.allowed > cases / 10, JSON.stringify(counts));
});

test('allowed statements never stop the writer or the reader', () => {
  for (const seed of [10, 11]) {
    const { applied, problem } = applyTexts(seed, 600);
    assert.equal(problem, undefined, `seed ${seed}`);
    assert.ok(applied > 30, `seed ${seed}: ${applied}`);
  }
});

test('SQL-41 earlier findings are still refused or harmless', (t) => {
  const oracle = openOracle(t);
  for (const [reason, text] of findings) {
    const authorization = oracle.authorize(text);
    if (reason.startsWith('stored')) assert.equal(authorization.kind, 'refused', text);
    if (authorization.kind === 'allowed') {
      assert.equal(oracle.violationOf(text, authorization), undefined, text);
    }
  }
});

test('SQL-41 the oracle detects statements that were wrongly allowed', (t) => {
  const oracle = openOracle(t);
  const violationIfAllowed = (text: string): string | undefined =>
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
    assert.notEqual(violationIfAllowed(text), undefined, text);
  }
});
