// A script has the effect that it has in SQLite, or it fails, whichever way it is sent.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { type Comparison, compareCase } from './compare.ts';
import { caseOf } from './generate.ts';
import { knownCases } from './known-cases.ts';
import { openTarget } from './target.ts';

const targets = {
  withKeys: await openTarget({ after }, true),
  withoutKeys: await openTarget({ after }, false),
};

const assertAllowed = (comparisons: readonly Comparison[]): void => {
  for (const { way, outcome, fault } of comparisons)
    assert.equal(fault, undefined, `${way}: ${outcome}\n${fault}`);
};

for (const known of knownCases) {
  test(`${known.name} agrees with SQLite`, async () =>
    assertAllowed(await compareCase(targets, known, 1, known.only)));
}

test('a new orphan fails its INSERT, although in SQLite an adopted orphan cancels it', async () => {
  const setup = [
    'CREATE TABLE b(id INTEGER PRIMARY KEY, ref REFERENCES b)',
    'CREATE TABLE a(ref REFERENCES b)',
  ];
  const script = [
    'INSERT INTO a VALUES(5)',
    'PRAGMA foreign_keys=ON',
    'PRAGMA defer_foreign_keys=ON',
    'INSERT INTO b VALUES(5, 4)',
  ];
  const [comparison] = await compareCase(
    targets,
    { foreignKeys: false, setup, script },
    1,
    /execute/,
  );
  assert.equal(comparison?.outcome, 'refused: an orphan that SQLite forgets');
});

test('random scripts agree with SQLite', async () => {
  for (const seed of [1, 2, 5, 8, 14, 19])
    assertAllowed(await compareCase(targets, caseOf(seed), seed));
});
