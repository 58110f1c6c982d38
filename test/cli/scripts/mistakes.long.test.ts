// With default settings, each call gives the rows of a local SQLite with foreign keys on, or an
// error and no change.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { after, test } from 'node:test';
import { quoteString } from '#db/sql/names.ts';
import { drawFrom } from '#test/db/invariance/draw.ts';
import {
  callOf,
  contentQueries,
  type Parameter,
  quotedString,
  type Statement,
  setup,
} from './mistakes.ts';
import { openTarget } from './target.ts';
import { errorIn, pipeline } from './ways.ts';

const seeds = Number(process.env['STOCKADE_ORACLE_SEEDS'] ?? 6);
const callsPerSeed = 12;

const target = await openTarget({ after }, true);

type Call = readonly Statement[];

const withBegin = (call: Call): Call =>
  call.length === 1 ? call : [{ sql: 'BEGIN', values: [] }, ...call, { sql: 'COMMIT', values: [] }];

const jsonOf = (value: Parameter): unknown => {
  if (value instanceof Uint8Array) return [...value];
  return typeof value === 'bigint' ? Number(value) : value;
};

const hranaOf = (value: Parameter): object => {
  if (value === null) return { type: 'null' };
  if (value instanceof Uint8Array) return { type: 'blob', base64: base64Of(value) };
  if (typeof value === 'bigint') return { type: 'integer', value: String(value) };
  return { type: typeof value === 'number' ? 'float' : 'text', value };
};

const literalOf = (value: Parameter | undefined): string => {
  if (value instanceof Uint8Array) return `x'${Buffer.from(value).toString('hex')}'`;
  return typeof value === 'string' ? quoteString(value) : String(value);
};

const base64Of = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');

const stmtOf = ({ sql, values }: Statement): object => ({ sql, args: values.map(hranaOf) });

const scriptOf = (call: Call): string =>
  withBegin(call)
    .map(({ sql, values }) => {
      const rest = [...values];
      return `${sql.replaceAll('?', () => literalOf(rest.shift()))};\n`;
    })
    .join('');

const post = async (path: string, call: Call): Promise<string | undefined> => {
  const body = call.map(({ sql, values }) => [sql, ...values.map(jsonOf)]);
  return errorIn(await target.send(path, body));
};

const inSteps = async (call: Call): Promise<string | undefined> => {
  const path = `/db/transaction/${JSON.parse(await target.send('/db/transaction', '')).id}`;
  let error: string | undefined;
  for (const statement of call) error ??= await post(path, [statement]);
  if (error === undefined) return errorIn(await target.send(`${path}/commit`, ''));
  await target.send(path, '', 'DELETE');
  return error;
};

const asBatch = (call: Call): Promise<string | undefined> => {
  const steps = withBegin(call).map((statement, at) => ({
    stmt: stmtOf(statement),
    condition: at === 0 ? null : { type: 'ok', step: at - 1 },
  }));
  return pipeline(target, [{ type: 'batch', batch: { steps } }]);
};

const singly = (call: Call): Promise<string | undefined> =>
  pipeline(
    target,
    withBegin(call).map((statement) => ({ type: 'execute', stmt: stmtOf(statement) })),
  );

/** The refusals of what SQLite accepts. */
const unsetCounter = /needs an earlier (?:INSERT|write)/;
const onDb = [unsetCounter, /could be text or a BLOB/];
const onLibsql = [unsetCounter, /no such column: \\"a string/];

/** Each sends a call on a connection of its own, and returns its error. */
const ways: Readonly<
  Record<string, readonly [(call: Call) => Promise<string | undefined>, readonly RegExp[]]>
> = {
  '/db/execute': [(call) => post('/db/execute', withBegin(call)), onDb],
  '/db/request?transaction': [(call) => post('/db/request?transaction', call), onDb],
  '/db/request?raw_values': [
    (call) => post('/db/request?raw_values', withBegin(call)),
    [unsetCounter],
  ],
  'the queue': [(call) => post('/db/execute?queue&wait', withBegin(call)), onDb],
  '/db/transaction': [inSteps, onDb],
  "libSQL's batch": [asBatch, onLibsql],
  "libSQL's execute": [singly, onLibsql],
  "libSQL's sequence": [
    (call) => pipeline(target, [{ type: 'sequence', sql: scriptOf(call) }]),
    onLibsql,
  ],
  'the shell': [(call) => target.shell(scriptOf(call)), [unsetCounter]],
};

/** Runs a call as a transaction, and returns whether it succeeds. */
const runLocally = (sqlite: DatabaseSync, call: Call): boolean => {
  try {
    sqlite.exec('BEGIN');
    for (const { sql, values } of call)
      sqlite.prepare(sql.replace(quotedString, "'a string'")).run(...values);
    sqlite.exec('COMMIT');
    return true;
  } catch {
    if (sqlite.isTransaction) sqlite.exec('ROLLBACK');
    return false;
  }
};

const localRows = (sqlite: DatabaseSync): unknown =>
  contentQueries.map((sql) =>
    sqlite
      .prepare(sql)
      .all()
      .map((row) => Object.values(row).map((v) => (v instanceof Uint8Array ? base64Of(v) : v))),
  );

const clusterRows = async (): Promise<unknown> => {
  const { results } = JSON.parse(await target.send('/db/query', contentQueries));
  return (results as { values?: unknown; error?: string }[]).map((r) => r.error ?? r.values ?? []);
};

for (const [at, [name, [send, refusals]]] of Object.entries(ways).entries()) {
  test(`through ${name}, a call has its effect in SQLite, or fails and has none`, async () => {
    const outcomes = new Set<string>();
    for (let seed = at * seeds; seed < (at + 1) * seeds; seed++) {
      const draw = drawFrom(seed);
      // One connection for all calls, so that it has the counters that an application expects.
      using sqlite = new DatabaseSync(':memory:', { enableForeignKeyConstraints: true });
      sqlite.exec(setup.join(';'));
      await target.reset(setup);
      for (let count = 0; count < callsPerSeed; count++) {
        const call = callOf(draw);
        const error = await send(call);
        const report = `seed ${seed}, call ${count}:\n${scriptOf(call)}${error ?? 'no error'}`;
        if (refusals.some((refusal) => refusal.test(error ?? ''))) outcomes.add('refused');
        else {
          assert.equal(error === undefined, runLocally(sqlite, call), report);
          outcomes.add(error === undefined ? 'applied' : 'failed');
        }
        assert.deepEqual(await clusterRows(), localRows(sqlite), report);
      }
    }
    assert.deepEqual([...outcomes].toSorted(), ['applied', 'failed', 'refused']);
  });
}
