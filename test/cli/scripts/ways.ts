// Every way of sending a script. Each stops at the first failure.
import { loadRequestBytesMax } from '#base/limits.ts';
import type { Draw } from '#test/db/invariance/draw.ts';
import type { Target } from './target.ts';

export interface Way {
  readonly name: string;
  /**
   * - `rqlite`: honors `foreign_keys` inside a transaction, so such scripts are not sent.
   * - `libsql`: starts with foreign keys on, whatever the cluster's setting.
   * - `restore`: is all or nothing, and has lasting deferrals. So has `steps`.
   */
  readonly kind: 'rqlite' | 'libsql' | 'shell' | 'restore' | 'steps';
  /** A costly way is tried for only this share of the scripts, unless it is asked for. */
  readonly percent?: number;
  /** The script that is sent and given to SQLite. Undefined if this way is left out. */
  readonly adapt?: (script: readonly string[], draw: Draw) => readonly string[] | undefined;
  /** Returns the error, or undefined after a success. */
  readonly run: (
    target: Target,
    script: readonly string[],
    draw: Draw,
  ) => Promise<string | undefined>;
}

const textOf = (script: readonly string[]): string => `${script.join(';\n')};\n`;

const errorIn = (response: string): string | undefined =>
  /"error":["{]|"step_errors":\[[^\]]*\{|"step_error"/.test(response) ? response : undefined;

const load =
  (query: string): Way['run'] =>
  async (target, script) =>
    errorIn(await target.send(`/db/load${query}`, textOf(script)));

const inTransaction: Way['run'] = async ({ send }, script) => {
  const path = `/db/transaction/${JSON.parse(await send('/db/transaction', '')).id}`;
  for (const sql of script.slice(1, -1)) {
    const error = errorIn(await send(path, [sql]));
    if (error === undefined) continue;
    await send(path, '', 'DELETE');
    return error;
  }
  return errorIn(await send(`${path}/commit`, ''));
};

/** Sends each body on one stream of libSQL's protocol, and then closes it. */
const onStream = async ({ send }: Target, path: string, bodies: readonly object[]) => {
  let baton: unknown = null;
  let error: string | undefined;
  for (const body of bodies) {
    const response = await send(path, { baton, ...body });
    baton = JSON.parse(response.split('\n')[0] ?? '').baton;
    error = errorIn(response);
    if (error !== undefined) break;
  }
  await send('/v3/pipeline', { baton, requests: [{ type: 'close' }] });
  return error;
};

const pipeline = (target: Target, requests: readonly object[]) =>
  onStream(
    target,
    '/v3/pipeline',
    requests.map((request) => ({ requests: [request] })),
  );

/** As Turso's serverless clients ask after each statement. */
const probe = { stmt: { sql: 'SELECT 1' }, condition: { type: 'is_autocommit' } };

/** An index on a table that the script has not created fills a step, so it forces two cuts. */
export const cut = 'CREATE INDEX IF NOT EXISTS cut ON log(v)';

const withCuts = (script: readonly string[], draw: Draw): readonly string[] =>
  script.includes(cut) ? script : script.flatMap((sql) => (draw.chance(35) ? [cut, sql] : [sql]));

/** More than a step holds. */
export const largeStatement = `SELECT /* ${'x'.repeat(2 ** 21)} */ 1`;

const padding = [
  'CREATE TABLE pad(a PRIMARY KEY) WITHOUT ROWID',
  `INSERT INTO pad VALUES('${'x'.repeat(loadRequestBytesMax)}')`,
  'DROP TABLE pad',
];

/** Makes the script fail somewhere, and resumes it with new lines at the top, or else without. */
const stopAndResume: Way['run'] = async ({ restoreInSteps }, script, draw) => {
  const broken = script.toSpliced(draw.below(script.length + 1), 0, 'DELETE FROM missing');
  const error = await restoreInSteps(textOf(broken));
  const point = /again with --resume ([\w-]+)/.exec(error ?? '')?.[1];
  const resumed = await restoreInSteps(textOf(['SELECT 1', 'SELECT 2', ...script]), point);
  if (!resumed?.includes('not those that were applied')) return resumed;
  return restoreInSteps(textOf(script), point);
};

const inSteps: Way['run'] = (target, script) => target.restoreInSteps(textOf(script));

export const ways: readonly Way[] = [
  {
    name: '/db/execute',
    kind: 'rqlite',
    run: async ({ send }, script) => errorIn(await send('/db/execute', [textOf(script)])),
  },
  { name: 'short /db/load', kind: 'rqlite', run: load('') },
  {
    name: 'interactive transaction',
    kind: 'rqlite',
    adapt: (script) => (script.includes('BEGIN') ? undefined : ['BEGIN', ...script, 'COMMIT']),
    run: inTransaction,
  },
  {
    name: 'libSQL sequence',
    kind: 'libsql',
    run: (target, script) => pipeline(target, [{ type: 'sequence', sql: textOf(script) }]),
  },
  {
    name: 'libSQL sequence that ends its stream',
    kind: 'libsql',
    run: async ({ send }, script) => {
      const requests = [{ type: 'sequence', sql: `${textOf(script)}SELECT 1` }, { type: 'close' }];
      return errorIn(await send('/v3/pipeline', { requests }));
    },
  },
  {
    name: 'libSQL batch',
    kind: 'libsql',
    run: (target, script) => {
      const after = (step: number) => (step < 0 ? null : { type: 'ok', step });
      const steps = script.map((sql, at) => ({ stmt: { sql }, condition: after(at - 1) }));
      return pipeline(target, [{ type: 'batch', batch: { steps } }]);
    },
  },
  {
    name: 'libSQL singly',
    kind: 'libsql',
    run: (target, script) =>
      pipeline(
        target,
        script.map((sql) => ({ type: 'execute', stmt: { sql } })),
      ),
  },
  {
    name: 'libSQL with probes',
    kind: 'libsql',
    run: (target, script) =>
      onStream(
        target,
        '/v3/cursor',
        script.map((sql) => ({ batch: { steps: [{ stmt: { sql } }, probe] } })),
      ),
  },
  { name: 'shell', kind: 'shell', run: (target, script) => target.shell(textOf(script)) },
  { name: 'restore', kind: 'restore', run: (target, script) => target.restore(textOf(script)) },
  { name: 'load on a copy', kind: 'restore', run: load('?plan=copy') },
  {
    name: 'long /db/load',
    kind: 'restore',
    percent: 15,
    adapt: (script) => [...padding, ...script],
    run: load(''),
  },
  { name: 'steps', kind: 'steps', adapt: withCuts, run: inSteps },
  {
    name: 'steps with a large statement',
    kind: 'steps',
    percent: 30,
    adapt: (script, draw) => script.toSpliced(draw.below(script.length), 0, largeStatement),
    run: inSteps,
  },
  { name: 'resumed steps', kind: 'steps', adapt: withCuts, run: stopAndResume },
];
