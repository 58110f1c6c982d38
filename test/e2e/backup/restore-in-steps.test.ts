// `stockade restore` with SQL text: in steps through kills and failures, and its warning.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { scriptText } from '#backup/undo/script.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { childOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;
before(async () => {
  cluster = await Cluster.start(3, ['--no-archive']);
});
after(() => cluster.remove());

const path = join(temporaryDirectory({ after }), 'script.sql');

const argumentsFor = (script: string | Buffer, ...options: readonly string[]) => {
  writeFileSync(path, script);
  return ['restore', path, '--force', '--data', cluster.directory, ...options];
};

const rowsPerStep = 10_000;

/** The table has no key, so a repeated step would double its rows. Row `n` is on line `n + 3`. */
const dumpOf = (table: string, rows: number): string => {
  const inserts = Array.from(
    { length: rows },
    (_, at) => `INSERT INTO ${table} VALUES(${at + 1});`,
  );
  const create = `CREATE TABLE ${table}(n CHECK (n > 0));`;
  return ['PRAGMA foreign_keys=OFF;', 'BEGIN;', create, ...inserts, 'COMMIT;'].join('\n');
};

const countOn = async (node: number, table: string): Promise<number> => {
  const rows = await cluster.query(node, `SELECT count(*) FROM ${table}`, 'none').catch(() => []);
  return Number(rows[0]?.[0] ?? 0);
};

const assertComplete = async (table: string, rows: number): Promise<void> => {
  for (const node of [0, 1, 2]) {
    await eventually('the node has caught up', async () => (await countOn(node, table)) >= rows);
    const sql = `SELECT count(*), count(DISTINCT n) FROM ${table}`;
    assert.deepEqual(await cluster.queryReplica(node, sql), [[rows, rows]]);
  }
};

const resumeOptionIn = (output: string): readonly string[] =>
  [...output.matchAll(/--resume \d[\w-]*/g)].at(-1)?.[0].split(' ') ?? assert.fail(output);

test('after a failed statement, the import says how far it came, and goes on from there', async () => {
  const rows = 2 * rowsPerStep;
  const dump = dumpOf('fixed', rows);
  const broken = gzipSync(dump.replace('(15000)', '(\n0)'));
  const failed = await stockade(argumentsFor(broken, '--in-steps'));
  assert.equal(failed.code, 1);
  assert.match(failed.stderr, /line 15003 of the SQL text: CHECK constraint failed/);
  const [, line] = /statements, before line (\d+), are applied/.exec(failed.stderr) ?? [];
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM fixed'), [[Number(line) - 4]]);
  const resume = (script: string) =>
    stockade(argumentsFor(script, '--in-steps', ...resumeOptionIn(failed.stderr)));
  const shifted = await resume(`SELECT 1;\n${dump}`);
  assert.equal(shifted.code, 5);
  assert.match(shifted.stderr, /are not those that were applied/);
  const resumed = await resume(dump);
  assert.equal(resumed.code, 0, resumed.stderr);
  await assertComplete('fixed', rows);
});

test('a killed command goes on from its last report, and repeats no step since then', async () => {
  const rows = 2 * rowsPerStep;
  const args = argumentsFor(dumpOf('resumed', rows), '--in-steps');
  const command = new RunningCommand(args);
  const [report] = await command.waitForOutput(/applied: 0 of 20004 .*\)/);
  await eventually('a step is applied', async () => (await countOn(0, 'resumed')) > 0);
  await command.stop('SIGKILL');
  const [option = '', point = ''] = resumeOptionIn(report);
  const expired = await stockade([...args, option, point.replace(/-\w+$/, '-1')]);
  assert.match(expired.stderr, /too late to repeat/);
  const resumed = await stockade([...args, option, point]);
  assert.equal(resumed.code, 0, resumed.stderr);
  await assertComplete('resumed', rows);
});

const shadowTables = `CREATE VIRTUAL TABLE r USING rtree(id, low, high);
  CREATE TABLE IF NOT EXISTS r_rowid(rowid INTEGER PRIMARY KEY, nodeno);`;

test('a file that cannot be applied in steps is refused before its first', async () => {
  const dump = dumpOf('untouched', 2 * rowsPerStep);
  for (const [script, reason] of [
    [
      [...scriptText([{ kind: 'plain', sql: 'CREATE TABLE untouched(n)' }])].join(''),
      /stockade undo/,
    ],
    [dump.replace('COMMIT;', ''), /truncated/],
    [dump + shadowTables, /line 20005 .*virtual table/],
    ['SQLite format 3\0', /not SQL text/],
  ] as const) {
    const { code, stderr } = await stockade(argumentsFor(script, '--in-steps'));
    assert.notEqual(code, 0);
    assert.match(stderr, reason);
  }
  assert.deepEqual(
    await cluster.query(0, "SELECT 1 FROM sqlite_schema WHERE name = 'untouched'"),
    [],
  );
});

test('the command warns if, and only if, the text runs on a copy, and advises steps only if they work', async () => {
  const warning = /Writes will stop for about \d+ s/;
  const tooLong = (mib: number) => `SELECT length('${'x'.repeat(mib * 2 ** 20)}');`;
  for (const [script, warns, advises] of [
    [dumpOf('whole', 3 * rowsPerStep), false, false],
    [shadowTables, true, false],
    [tooLong(17), true, false],
    [tooLong(9).repeat(2), true, true],
  ] as const) {
    const { code, stderr } = await stockade(argumentsFor(script));
    assert.equal(code, 0, stderr);
    assert.deepEqual(
      [warning.test(stderr), stderr.includes('--in-steps')],
      [warns, advises],
      stderr,
    );
  }
  await assertComplete('whole', 3 * rowsPerStep);
});

test('kills of the writer, a follower and the leader lose and double no row', async (t) => {
  const rows = 6 * rowsPerStep;
  const command = new RunningCommand(argumentsFor(dumpOf('killed', rows), '--in-steps'));
  t.after(() => command.stop('SIGKILL'));
  const pidOf = (node: number): number => cluster.file.nodes[node]?.pid ?? assert.fail();
  await command.waitForOutput(/applied: [1-9]/);
  let killedWriter: number | undefined;
  for (const victim of ['writer', 'follower', 'leader']) {
    command.kill('SIGSTOP');
    for (const node of [0, 1, 2]) await cluster.queryReplica(node, 'SELECT 1');
    const { at: leader } = await cluster.waitForLeader();
    const follower = (leader + 1) % 3;
    const apiServer = childOf(pidOf(leader), 'stockade-api-server') ?? assert.fail();
    // A killed process is listed until it has exited, and stopping that one would hold up nothing.
    const writer = await eventually('the leader has a writer', async () => {
      const pid = childOf(pidOf(leader), 'stockade-writer');
      return pid !== killedWriter && pid;
    });
    if (victim === 'writer') killedWriter = writer;
    // The stopped writer keeps a step in flight.
    sendSignal(writer, 'SIGSTOP');
    command.kill('SIGCONT');
    await eventually('a step waits for the writer, unless that has been replaced', async () => {
      assert.equal(command.code, undefined, command.stderr);
      const { text } = await cluster.request(leader, '/queries');
      return text.includes('proposed') || (await cluster.leader(follower)) !== leader;
    });
    if (victim === 'follower') sendSignal(pidOf(follower), 'SIGKILL');
    if (victim !== 'leader') {
      sendSignal(writer, victim === 'writer' ? 'SIGKILL' : 'SIGCONT');
      continue;
    }
    // The step is committed, and its response never leaves the leader.
    const applied = await countOn(follower, 'killed');
    sendSignal(apiServer, 'SIGSTOP');
    sendSignal(writer, 'SIGCONT');
    await eventually('it is committed', async () => (await countOn(follower, 'killed')) > applied);
    for (const pid of [pidOf(leader), apiServer]) sendSignal(pid, 'SIGKILL');
  }
  assert.equal(await command.waitForExit(), 0, command.stderr);
  await assertComplete('killed', rows);
});
