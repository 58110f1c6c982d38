// With default settings, a random script leaves the rows of a local SQLite with foreign keys on,
// whichever way it takes. If it fails, it has stopped where SQLite fails, or was refused.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { needsPython } from '#test/clients/python/python.ts';
import { drawFrom } from '#test/db/invariance/draw.ts';
import { contentQueries, keepsRows, scriptOf, setup } from './mistakes.ts';
import { type Ending, endingsOf } from './mistakes-oracle.ts';
import { startWays } from './ways/all-ways.ts';
import { query, replaceContent } from './ways/content.ts';
import { has, lacks, type Reply, type Script, textOf, type Way } from './ways/way.ts';

/** For each way. */
const seeds = Number(process.env['STOCKADE_ORACLE_SEEDS'] ?? 1);
const scriptsPerSeed = 12;

/** The refusals of what SQLite accepts, and the ways on which they may happen. */
const refusals: readonly (readonly [RegExp, (way: Way) => boolean])[] = [
  [/needs an earlier (?:INSERT|write)/, () => true],
  [/could be text or a BLOB/, (way) => has('db')(way) && !way.name.includes('raw_values')],
  [/no such column: \\?"a string/, has('libsql', 'python')],
  [/DO UPDATE/, lacks('asks for keys')],
  [/foreign_keys/, lacks('asks for keys')],
];

/** The script as the way runs it. Undefined if it is left out. */
const adapt = (way: Way, script: Script): Script | undefined => {
  const isTransaction = script[0]?.sql === 'BEGIN';
  if (has('alone')(way) && isTransaction) return undefined;
  // Outside a transaction, a stream does not learn the rowid of the last row that FAIL has kept.
  const isStream = lacks('db', 'load', 'transactions', 'no rows')(way);
  if (isStream && !isTransaction && script.slice(1).some(keepsRows)) return undefined;
  if (isTransaction || lacks('transactions')(way)) return script;
  return [{ sql: 'BEGIN' }, ...script, { sql: 'COMMIT' }];
};

const allowedOf = (way: Way, { hasFailed, text }: Reply, endings: readonly Ending[]) => {
  const last = endings.slice(-1);
  if (!hasFailed) return { outcome: 'applied', allowed: last.filter((one) => !one.hasFailed) };
  const isRefused = refusals.some(([error, isOn]) => isOn(way) && error.test(text));
  const failed = isRefused ? endings : endings.filter((one) => one.hasFailed && one.isNatural);
  const allowed = has('atomic')(way) && failed.length > 0 ? endings.slice(0, 1) : failed;
  return { outcome: isRefused ? 'refused' : 'failed', allowed };
};

test('random scripts have their effect in SQLite', needsPython, async (t) => {
  const { ways, senders } = await startWays(t);
  const { owner } = senders;
  const outcomes = new Set<string>();

  const compare = async (way: Way, seed: number): Promise<void> => {
    const draw = drawFrom(seed);
    const history: Script[] = [];
    await replaceContent(owner, setup);
    while (history.length < scriptsPerSeed) {
      const script = adapt(way, scriptOf(draw));
      if (script === undefined) continue;
      const reply = await way.run(owner, script);
      const rows = await query(owner, contentQueries);
      const endings = endingsOf(history, script, has('asks for keys')(way));
      const { outcome, allowed } = allowedOf(way, reply, endings);
      const report = `seed ${seed}, script ${history.length}:\n${textOf(script)}${outcome}: ${reply.text}
rows:   ${JSON.stringify(rows)}\nSQLite: ${JSON.stringify(endings.at(-1)?.rows)}`;
      const ending = allowed.find((one) => isDeepStrictEqual(one.rows, rows));
      history.push(ending?.script ?? assert.fail(report));
      outcomes.add(outcome);
    }
  };

  for (const [at, way] of ways.filter(lacks('only reads', 'concurrent')).entries()) {
    await t.test(way.name, async () => {
      for (let seed = at * seeds; seed < (at + 1) * seeds; seed++) await compare(way, seed);
    });
  }
  assert.deepEqual([...outcomes].toSorted(), ['applied', 'failed', 'refused']);
});
