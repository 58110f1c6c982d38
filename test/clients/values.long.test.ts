// Every value comes back the same as a plain value and in libSQL's form, whichever release renders
// it and whichever passes it on.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { executeRequest, resultFrom } from '#cli/shell/pipeline.ts';
import { exactLiteral } from '#db/backup/dump-sql.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { createClient } from '../../clients/javascript/src/index.ts';
import { allNodes, prepareNodes, runNodes } from './javascript/nodes.ts';
import { optionsOf } from './javascript/support.ts';
import { installPython, needsPython, python, run, variablesOf } from './python/python.ts';

type Value = null | bigint | number | string | Buffer;

const edges: Value[] = [
  ...[0n, 2n ** 53n - 1n, 2n ** 53n, 2n ** 53n + 1n, 2n ** 63n - 1n].flatMap((n) => [n, -n]),
  ...[0, 5, 0.5, 1e21, 2 ** 53, 5e-324, Infinity].flatMap((real) => [real, -real]),
  ...[
    null,
    -(2n ** 63n),
    '',
    '5',
    '\0\n"\\\u2028😀',
    '{"type":"null"}',
    Buffer.of(),
    Buffer.of(255),
  ],
];
const value = fc.oneof(
  fc.constantFrom(...edges),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  fc.integer().map(BigInt),
  fc.double({ noNaN: true }),
  fc.string({ unit: 'binary' }),
  fc.uint8Array().map((bytes) => Buffer.from(bytes)),
);
const row = fc.array(value, { minLength: 1, maxLength: 6 });
const runs = { numRuns: isFullSize ? 500 : 8, examples: [[edges], [[1n, 0.5, 'a', null]]] };

const stored = (one: unknown): unknown => (one instanceof ArrayBuffer ? Buffer.from(one) : one);

/** Sends one statement, and decodes its result as the shell does. */
const send = async (cluster: Cluster, at: number, sql: string, isPlain: boolean, headers = {}) => {
  const body = JSON.stringify({
    requests: [executeRequest(sql), { type: 'close' }],
    plain_values: isPlain,
  });
  const response = await cluster.request(at, '/v3/repeatable', {
    body,
    headers: { 'idempotency-key': randomUUID(), ...headers },
  });
  const result = resultFrom(JSON.parse(response.text));
  assert.equal(result.kind, 'rows', response.text);
  return { row: result.rows[0], text: response.text, mark: response.headers['stockade-mark'] };
};

const checkNode = async (cluster: Cluster, at: number): Promise<void> => {
  const options = optionsOf(cluster);
  const db = createClient({ ...options, urls: options.urls[at] ?? '', intMode: 'bigint' });
  const check = async (values: readonly Value[]): Promise<void> => {
    const list = values.map(exactLiteral).join();
    const [read, write] = [`SELECT ${list}`, `INSERT INTO t VALUES (1) RETURNING ${list}`];
    for (const isPlain of [true, false]) {
      const { row: first, mark } = await send(cluster, at, read, isPlain);
      assert.deepEqual(first, values);
      const call = { 'idempotency-key': randomUUID(), 'stockade-mark': mark };
      assert.deepEqual((await send(cluster, at, write, isPlain, call)).row, values);
      const repeat = { ...call, 'stockade-repeat': '1' };
      assert.deepEqual((await send(cluster, (at + 1) % 3, write, !isPlain, repeat)).row, values);
    }
    const results = [await db.execute(read), await db.execute(write)];
    const tx = await db.transaction('write');
    results.push(await tx.execute(write), await tx.execute(read));
    await tx.commit();
    for (const { rows } of results) assert.deepEqual(Array.from(rows[0] ?? [], stored), values);
  };
  await fc.assert(fc.asyncProperty(row, check), runs);
  db.close();
};

const needs = needsPython.skip ? needsPython : requiresCommit(previousRelease);

test('values are the same in both forms and both clients, with either leader', needs, async (t) => {
  await installPython();
  const cluster = await prepareNodes(t);
  const old = programOfCommit(previousRelease);
  await Promise.all([runNodes(cluster, [0, 1]), runNodes(cluster, [2], old)]);
  await cluster.execute(0, ['CREATE TABLE t (n)']);
  for (const leader of [0, 2]) {
    await cluster.transferTo(leader);
    for (const at of allNodes) await checkNode(cluster, at);
    const { text } = await send(cluster, 1, "SELECT 1, 'a'", true);
    assert.equal(text.includes('"rows":[[1,"a"]]'), leader === 0);
    const variables = { ...variablesOf(cluster), ['DATABASE_URLS']: cluster.node(1).url };
    await run([python, '-m', 'pytest', '-q', 'tests/test_values.py'], variables);
    await cluster.execute(0, ['DROP TABLE t', 'CREATE TABLE t (n)']);
  }
  await assertReplicasMatch(cluster);
});
