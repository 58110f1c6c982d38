// An upgrade to a build with a newer SQLite, under writes that the two versions execute
// differently. The steps build on each other.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { newestSqlite } from '#base/sqlite-versions.ts';
import { functions, optionsOf } from '#test/clients/javascript/support.ts';
import { compileSample, needsCompiler } from '#test/db/extensions/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { ClientPace } from '#test/e2e/support/client-pace.ts';
import { programWithNextSqlite } from '#test/e2e/support/other-engine.ts';
import { assertReplicasMatch, compactLog } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { nextSqlite } from '#test/support/next-sqlite.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const schema = [
  'CREATE TABLE parent(id TEXT PRIMARY KEY)',
  'CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE)',
  'CREATE TABLE line(id INTEGER PRIMARY KEY, price, count, total AS (price * count))',
  'CREATE TABLE seen(id INTEGER PRIMARY KEY, total, orphans, extended)',
  'CREATE TRIGGER note BEFORE UPDATE ON line BEGIN INSERT INTO seen(id, total) VALUES (new.id, new.total); END',
  'CREATE VIRTUAL TABLE near USING vec0(v float[1])',
  "CREATE TABLE memo(text); INSERT INTO memo VALUES ('keep me')",
  // The next version refuses this rename, so a replay must not use it.
  'CREATE TABLE a(id, x); CREATE TABLE b(id, y); CREATE VIEW v AS SELECT x, y FROM a NATURAL JOIN b',
  'ALTER TABLE a RENAME COLUMN id TO k',
];

/** The last statement returns what the trigger saw, and whether the cascade left an orphan. */
const batchOf = (id: number): string[] => [
  `INSERT INTO parent VALUES ('${id}')`,
  `INSERT INTO child VALUES (${id})`,
  `DELETE FROM parent WHERE id = '${id}'`,
  `INSERT INTO near(rowid, v) VALUES (${id}, '[${id}]')`,
  `INSERT INTO line VALUES (${id}, 10, 1)`,
  `UPDATE line SET count = 50 WHERE id = ${id}`,
  `UPDATE seen SET extended = twice(id), orphans = (SELECT count(*) FROM child WHERE parent = ${id})
    WHERE id = ${id} RETURNING id, total, orphans, extended`,
];

const outcomes = { older: '[null,1]', newer: '[500,0]' };
const seenSql = 'SELECT id, total, orphans, extended FROM seen ORDER BY id';

/** One client of ours, which sends a batch and a query after another. */
class Load {
  readonly told: unknown[][] = [];
  readonly failures: unknown[] = [];
  readonly #client: ReturnType<typeof functions.createClient>;
  readonly #pace = new ClientPace(100);
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(cluster: Cluster) {
    this.#client = functions.createClient(optionsOf(cluster));
    this.#running = this.#run();
  }

  /** The outcomes so far, without repetitions in a row. */
  get phases(): readonly string[] {
    const all = this.told.map(([, total, orphans]) => JSON.stringify([total, orphans]));
    return all.filter((outcome, at) => outcome !== all[at - 1]);
  }

  async waitForProgress(): Promise<void> {
    const target = this.told.length + 3;
    await this.#pace.hurry(() =>
      eventually('the client has written', async () => {
        assert.deepEqual(this.failures, []);
        return this.told.length >= target;
      }),
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    this.#client.close();
  }

  async #run(): Promise<void> {
    for (let id = 1; !this.#isStopped; id++) {
      try {
        const results = await this.#client.batch(batchOf(id), 'write');
        this.told.push(Array.from(results.at(-1)?.rows[0] ?? assert.fail()));
        await this.#client.execute('SELECT count(*) FROM near');
      } catch (error) {
        this.failures.push(error);
      }
      await this.#pace.pause();
    }
  }
}

test('a cluster switches to a newer SQLite', needsCompiler, async (t) => {
  const scratch = temporaryDirectory(t);
  const [older, newer] = [stockadeProgram, programWithNextSqlite(scratch)];
  const store = join(scratch, 'backups.json');
  mkdirSync(join(scratch, 'backups'), { mode: 0o700 });
  writeFileSync(store, JSON.stringify({ type: 'directory', path: 'backups' }), { mode: 0o600 });
  const cluster = await Cluster.withoutNodes(
    3,
    `db: { extensions: ${JSON.stringify([compileSample(scratch)])} }
backup: { auto: { store: '${store}', interval: 1h, drillInterval: 'off' } }
`,
  );
  t.after(() => cluster.remove());
  // On one node only, because a node that captures changes has no thread for checkpoints.
  appendFileSync(cluster.node(0).config, 'cdc: { enabled: true }\n');
  const backups = (): readonly string[] =>
    readdirSync(join(scratch, 'backups'))
      .filter((name) => name.endsWith('.sqlite.gz'))
      .toSorted();
  const run = (program: string, ...args: readonly string[]) =>
    cluster.command([...args, '--store', store, '--config', cluster.node(0).config], { program });
  const upgrade = async (at: number, program: string): Promise<void> => {
    await cluster.node(at).restart(program);
    await waitUntilReady(cluster, at);
  };
  const sqliteOf = async (at: number) =>
    (await cluster.request(at, '/status?key=store.sqlite3')).json as {
      readonly version: string;
      readonly switch: { readonly waits_for: readonly string[] } | null;
    };
  /** Executes a write, and returns its index. */
  const mark = async (...statements: readonly string[]): Promise<number> =>
    ((await cluster.execute(0, statements, '?raft_index')) as { raft_index: number }).raft_index;
  /** The rows of the client before a write, which stores their number. */
  const moments: { readonly index: number; readonly table: string }[] = [];
  const markMoment = async (table: string): Promise<void> => {
    // This is large enough to start that thread.
    await mark(`CREATE TABLE large_${table} AS SELECT zeroblob(3e6)`);
    moments.push({
      table,
      index: await mark(`CREATE TABLE ${table} AS SELECT count(*) FROM seen`),
    });
  };

  for (const at of cluster.indexes) await cluster.node(at).restart(older);
  await waitUntilReady(cluster, ...cluster.indexes);
  const firstBackup = await eventually('there is a backup', async () => backups()[0]);
  const created = await mark(...schema);
  const load = new Load(cluster);
  t.after(() => load.stop());
  await load.waitForProgress();
  const mistake = await mark('DELETE FROM memo');
  const lagging = join(cluster.node(2).data, 'db');

  await t.test(
    'until the last member is upgraded, nothing changes, and a node can go back',
    async () => {
      await upgrade(0, newer);
      await cluster.node(0).makeLeader();
      await load.waitForProgress();
      await upgrade(0, older);
      for (const at of [0, 1]) await upgrade(at, newer);
      await cluster.node(1).makeLeader();
      await load.waitForProgress();
      await markMoment('before_switch');
      const { version, switch: pending } = await sqliteOf(1);
      assert.deepEqual([version, pending?.waits_for], [newestSqlite, ['n3']]);
      assert.deepEqual(await cluster.query(1, 'SELECT sqlite_version()'), [[newestSqlite]]);
      assert.deepEqual(load.phases, [outcomes.older]);
    },
  );

  await t.test('the switch follows the last member, although its leader dies at it', async () => {
    await cluster.node(2).stop();
    const backupsBefore = backups().length;
    cpSync(lagging, `${lagging}.before`, { recursive: true });
    await cluster.node(2).restart(newer);
    await cluster.node(1).process.waitForOutput(/switched to a newer SQLite/);
    await cluster.node(1).kill();
    await load.waitForProgress();
    await upgrade(1, newer);
    await load.waitForProgress();
    await markMoment('after_switch');
    assert.deepEqual(load.phases, [outcomes.older, outcomes.newer]);
    for (const at of cluster.indexes) {
      assert.deepEqual(await cluster.queryReplica(at, 'SELECT sqlite_version()'), [[nextSqlite]]);
      assert.equal((await sqliteOf(at)).switch, null);
      assert.equal(
        (await cluster.request(at, '/status?key=store.other_engines')).text.trim(),
        '{}',
      );
    }
    await eventually('a backup follows', async () => backups().length > backupsBefore);
  });

  await t.test('the older release refuses a database that has switched', async () => {
    await cluster.node(2).restart(older);
    const { stderr } = await cluster.node(2).process.finish();
    assert.match(stderr, /needs SQLite 3\.55\.0, which this release lacks/);
  });

  await t.test(
    'a node that lacks the version stops before the switch, until it is upgraded',
    async () => {
      // As if it had been down since before the switch.
      rmSync(lagging, { recursive: true });
      renameSync(`${lagging}.before`, lagging);
      chmodSync(lagging, 0o700);
      await cluster.node(2).restart(older);
      await cluster
        .node(2)
        .process.waitForOutput(/switches the cluster to SQLite 3\.55\.0.*upgraded/);
      await load.waitForProgress();
      assert.equal(await cluster.isReady(2), false);
      await upgrade(2, newer);
      await load.waitForProgress();
    },
  );

  await t.test('every replica has the values that the client was told', async () => {
    await load.stop();
    assert.deepEqual(load.failures, []);
    for (const at of cluster.indexes)
      assert.deepEqual(await cluster.queryReplica(at, seenSql), load.told);
    await assertReplicasMatch(cluster);
  });

  await t.test('the stream of changes has every row, on both sides of the switch', async () => {
    const url = `${cluster.node(0).url}/db/changes?tables=line&from=${created}`;
    const request = get(url, {
      ca: readFileSync(cluster.file.ca),
      auth: `admin:${cluster.password}`,
    });
    const [response] = await once(request, 'response');
    let text = '';
    response.on('data', (chunk: Buffer) => {
      text += chunk.toString();
    });
    const rowids = () => [...text.matchAll(/"new_row_id":(\d+)/g)].map(([, id]) => Number(id));
    await eventually('the last row arrives', async () => rowids().at(-1) === load.told.length);
    response.destroy();
    assert.deepEqual(
      rowids(),
      load.told.map(([id]) => id),
    );
    assert.doesNotMatch(text, /missed|failed/);
  });

  await t.test(
    'a restore from a backup before the switch has those values on both sides',
    async () => {
      const last = await mark('CREATE TABLE last(a)');
      await eventually('the archive has the last write', async () =>
        (await run(newer, 'history').finish()).stdout.includes('CREATE TABLE last'),
      );
      const restore = (program: string, index: number) => {
        const output = join(scratch, `${index}.sqlite`);
        const moment = ['--name', firstBackup, '--before', String(index), '--output', output];
        return { output, command: run(program, 'restore', ...moment) };
      };
      assert.match((await restore(older, last).command.finish()).stderr, /SQLite 3\.55\.0, which/);
      for (const { index, table } of moments) {
        const { output, command } = restore(newer, index);
        assert.doesNotMatch((await command.expectExit()).stderr, /warning/);
        const [[count] = []] = await cluster.query(0, `SELECT * FROM ${table}`);
        using file = new DatabaseSync(output, { readOnly: true });
        const rows = file.prepare(seenSql).all().map(Object.values);
        assert.deepEqual(rows, load.told.slice(0, Number(count)));
        assert.equal(file.prepare('SELECT count(k) AS n FROM a').get()?.['n'], 0);
      }
      await run(newer, 'backups', 'verify').expectExit();
    },
  );

  await t.test('a write from before the switch is undone', async () => {
    const script = join(scratch, 'undo.sql');
    await run(newer, 'undo', String(mistake), '--output', script).expectExit();
    const loaded = await cluster.request(0, '/db/load', {
      body: readFileSync(script),
      headers: { 'content-type': 'text/plain' },
    });
    assert.equal(loaded.status, 200, loaded.text);
    assert.deepEqual(await cluster.query(0, 'SELECT * FROM memo'), [['keep me']]);
  });

  await t.test('a new node joins from a snapshot, but only with the newer release', async () => {
    for (const at of cluster.indexes) await compactLog(cluster, at);
    const admitting = cluster.command(['admit', 'n4', '--data', cluster.directory], {
      program: newer,
    });
    const [, token = ''] = await admitting.waitForOutput(/^stockade join (STK1-n4-\S+)$/m);
    const node = cluster.node(3);
    const join = (program: string) =>
      node.command(['join', '-', '--no-start', '--data', node.directory, ...node.portOptions], {
        program,
        input: `${token}\n`,
      });
    assert.match(
      (await join(older).finish()).stderr,
      /runs SQLite 3\.55\.0, which the joining node lacks/,
    );
    await join(newer).expectExit();
    await node.restart(newer);
    await node.process.waitForOutput(/snapshot installed/);
    await waitUntilReady(cluster, 3);
    assert.deepEqual(await cluster.queryReplica(3, seenSql), load.told);
    assert.deepEqual(await cluster.queryReplica(3, 'SELECT sqlite_version()'), [[nextSqlite]]);
  });
});
