// The leader's caches must not make a write look cheaper than it is for a node without them.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { effects } from '../support.ts';
import { Replicas } from './support.ts';

const cpuMsOf = (work: () => unknown): number => {
  const startedMs = effects.clock.cpuMs();
  work();
  return effects.clock.cpuMs() - startedMs;
};

/** Each level doubles the work of planning. No row reaches the subquery. */
const slowToPlan = (number: number): string => {
  const levels = Array.from(
    { length: 16 },
    (_, at) => `c${at + 1}(x) AS NOT MATERIALIZED (SELECT x + x FROM c${at})`,
  );
  return `(WITH c0(x) AS (SELECT a + ${number} FROM empty), ${levels.join()} SELECT x FROM c16)`;
};

/** Folding the case of a range visits each of its characters. */
const slowToCompile = (number: number): string =>
  `'a' REGEXP '(?i)${String.raw`[\x{100}-\x{1e000}]`.repeat(10)}${number}'`;

/**
 * Sends writes that roll back, so that only the leader caches them, until that has taken a second.
 * Returns them, with the CPU time that they took.
 */
const fillCaches = (t: TestContext, expressionOf: (number: number) => string) => {
  const replicas = new Replicas(t, 'CREATE TABLE t(a NOT NULL, b); CREATE TABLE empty(a)');
  const texts: string[] = [];
  replicas.send([`SELECT ${expressionOf(-1)}`]);
  replicas.leader.emptyCaches();
  let coldMs = 0;
  while (coldMs < 1000) {
    const text = `INSERT OR ROLLBACK INTO t VALUES (?, ${expressionOf(texts.length)})`;
    texts.push(text);
    coldMs += cpuMsOf(() => replicas.execute([[[text, null]]]));
    replicas.leader.rollback();
  }
  t.diagnostic(`${texts.length} statements took ${Math.round(coldMs)} ms`);
  return { replicas, coldMs, statements: texts.map((text) => [text, 1] as const) };
};

// CPU time is compared only from below, so a busy machine cannot fail these.
for (const [cache, expressionOf] of [
  ['statements', slowToPlan],
  ['patterns', slowToCompile],
] as const) {
  test(`a request pays for the ${cache} that earlier ones have cached`, (t) => {
    const { replicas, coldMs, statements } = fillCaches(t, expressionOf);
    const [result] = replicas.execute([statements]);
    assert.ok(result?.kind === 'executed');
    const cpuMs = result.findings.execution?.cpuMs ?? 0;
    assert.ok(cpuMs > coldMs / 4, `${cpuMs} of ${coldMs} ms`);
  });
}

test('an interactive transaction pays for them too', (t) => {
  const { replicas, coldMs, statements } = fillCaches(t, slowToPlan);
  replicas.begin();
  const cpuMs = cpuMsOf(() => replicas.step(statements));
  assert.ok(cpuMs > coldMs / 4, `${cpuMs} of ${coldMs} ms`);
});

test('with change capture, a commit that plans a batch again costs what its entries did', (t) => {
  const changes = { retainedBytes: 1_000_000, onProblem: assert.ifError };
  const schema = 'CREATE TABLE empty(a); CREATE VIRTUAL TABLE t USING fts5(a)';
  const replicas = new Replicas(t, schema, true, { changes });
  const texts: string[] = [];
  // Several times what the caches may save, however fast the machine is.
  for (let coldMs = 0; coldMs < 2000;) {
    const text = `INSERT INTO t VALUES (${slowToPlan(texts.length)})`;
    texts.push(text);
    coldMs += cpuMsOf(() => replicas.send([text]));
  }
  const [, result] = replicas.execute([['INSERT INTO t VALUES (1)'], texts]);
  assert.ok(result?.kind === 'executed');
  const cpuMs = result.findings.execution?.cpuMs ?? 0;
  const commitMs = cpuMsOf(() => replicas.leader.commit());
  assert.ok(cpuMs > commitMs / 4, `${cpuMs} of ${commitMs} ms`);
});
