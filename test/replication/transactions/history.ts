// An independent check that concurrent transactions are serializable. Clients run random
// transactions on /db, and record what they were given. The committed ones then run one after
// another, in the order of the log, on a local SQLite: all results and final rows must be equal.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import Database from 'better-sqlite3';

interface Result {
  readonly error?: string;
  readonly values?: readonly (readonly unknown[])[];
  readonly rows_affected?: number;
  readonly last_insert_id?: number;
}

export interface Reply {
  readonly id?: string;
  readonly state?: string;
  readonly code?: string;
  readonly applied?: string;
  readonly raft_index?: number;
  readonly results?: readonly Result[];
}

/** Returns the body of the response, or undefined if there was none. */
export type Send = (
  method: 'POST' | 'DELETE',
  path: string,
  statements?: readonly string[],
  key?: string,
) => Promise<Reply | undefined>;

export const schema = [
  'CREATE TABLE doctor(id INTEGER PRIMARY KEY, on_call)',
  'INSERT INTO doctor VALUES (1, 1), (2, 1), (3, 1)',
  'CREATE TABLE account(id INTEGER PRIMARY KEY, cents CHECK (cents >= 0))',
  'INSERT INTO account VALUES (1, 20), (2, 20), (3, 20), (4, 20)',
  'CREATE TABLE sale(id INTEGER PRIMARY KEY AUTOINCREMENT, code UNIQUE, account REFERENCES account)',
  'CREATE TABLE ticket(id INTEGER PRIMARY KEY AUTOINCREMENT, note)',
  'CREATE TABLE line(sale REFERENCES sale ON DELETE CASCADE, n)',
  'CREATE TABLE gone(n INTEGER)',
  'INSERT INTO gone VALUES (0)',
  'CREATE TRIGGER count_gone AFTER DELETE ON sale BEGIN UPDATE gone SET n = n + 1; END',
  'CREATE TABLE noise(id INTEGER PRIMARY KEY, drawn, at)',
  'CREATE VIRTUAL TABLE page USING fts5(body)',
];

const tables = ['doctor', 'account', 'sale', 'ticket', 'line', 'gone', 'noise', 'page'];

/** A statement, and how a local SQLite repeats what the leader has chosen for it. */
type Statement = string | { readonly sql: string; readonly local: (given: Result) => string };

const insert = (table: string, columns: string, values: string): Statement => ({
  sql: `INSERT INTO ${table} (${columns}) VALUES (${values})`,
  local: ({ last_insert_id: id }) =>
    `INSERT INTO ${table} (rowid, ${columns}) VALUES (${id ?? 'NULL'}, ${values})`,
});

const noise: Statement = {
  sql: "INSERT INTO noise (drawn, at) VALUES (random() % 1000000, unixepoch('now', 'subsec')) RETURNING *",
  local: ({ values }) => `INSERT INTO noise VALUES (${values?.[0]?.join()}) RETURNING *`,
};

type Below = (limit: number) => number;
type Work = (run: (statement: Statement) => Promise<Result>, below: Below) => Promise<unknown>;

const firstOf = ({ values }: Result): number => Number(values?.[0]?.[0]);

const works: readonly Work[] = [
  // Write skew.
  async (run, below) => {
    const onCall = firstOf(await run('SELECT sum(on_call) FROM doctor'));
    await run(`UPDATE doctor SET on_call = ${Number(onCall < 2)} WHERE id = ${1 + below(3)}`);
  },
  // A lost update.
  async (run, below) => {
    const id = 1 + below(4);
    const cents = firstOf(await run(`SELECT cents FROM account WHERE id = ${id}`));
    await run(`UPDATE account SET cents = ${cents + 1} WHERE id = ${id}`);
  },
  // Changes that commute, unless a caught error decides.
  async (run, below) => {
    const { error } = await run(`UPDATE account SET cents = cents - 9 WHERE id = ${1 + below(4)}`);
    if (error === undefined)
      await run(`UPDATE account SET cents = cents + 9 WHERE id = ${1 + below(4)}`);
  },
  // Unique and foreign keys, and rowids that are read back.
  async (run, below) => {
    const sale = await run(insert('sale', 'code, account', `${below(12)}, ${1 + below(5)}`));
    for (let n = 0; n < 2 && sale.error === undefined; n++)
      await run(insert('line', 'sale, n', `${sale.last_insert_id}, ${n}`));
  },
  // A phantom, a cascade and a trigger.
  async (run, below) => {
    const code = below(12);
    await run(`SELECT count(*) FROM sale WHERE code BETWEEN ${code} AND ${code + 1}`);
    await run(`DELETE FROM sale WHERE code = ${code}`);
  },
  async (run, below) => {
    await run('SAVEPOINT s');
    await run(insert('ticket', 'note', "'maybe'"));
    await run(below(2) === 0 ? 'ROLLBACK TO s' : 'RELEASE s');
    await run(insert('ticket', 'note', "'kept'"));
  },
  async (run) => {
    const id = firstOf(await run(noise));
    await run(`SELECT * FROM noise WHERE id = ${id}`);
  },
  async (run, below) => {
    await run(`UPDATE page SET body = 'word${below(4)}' WHERE rowid = ${below(9)}`);
    await run(`SELECT count(*) FROM page WHERE page MATCH 'word${below(4)}'`);
  },
  // It only reads.
  async (run) => {
    await run('SELECT sum(cents) FROM account');
    await run('SELECT n, (SELECT count(*) FROM line) FROM gone');
  },
  // The pragma makes it take the writer.
  async (run, below) => {
    await run(`SELECT on_call FROM doctor WHERE id = ${1 + below(3)}`);
    await run('PRAGMA recursive_triggers = OFF');
    await run(insert('ticket', 'note', "'held'"));
  },
];

const ordinaryWrites = (below: Below): readonly Statement[] =>
  [
    [insert('ticket', 'note', "'gone'"), "DELETE FROM ticket WHERE note = 'gone'"],
    [insert('line', 'sale, n', 'NULL, 9')],
    [`INSERT INTO page (body) VALUES ('word${below(4)}')`],
    [`UPDATE account SET cents = cents + 2 WHERE id = ${1 + below(4)}`],
  ][below(4)] ?? [];

const sqlOf = (statement: Statement): string =>
  typeof statement === 'string' ? statement : statement.sql;

interface Committed {
  readonly steps: readonly (readonly [Statement, Result])[];
  /** Of its entry. A transaction that only read has none. */
  readonly index: number | undefined;
  /** The last entry that a client had been told of when its last step began. */
  readonly knownIndex: number;
}

class Ended extends Error {}

export class History {
  readonly counts = { commits: 0, conflicts: 0, lost: 0 };
  readonly #send: Send;
  readonly #committed: Committed[] = [];
  #knownIndex = 0;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Runs one client for as long as `goesOn` holds. */
  async runClient(seed: number, goesOn: () => boolean): Promise<void> {
    let state = seed;
    const below: Below = (limit) => {
      state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
      return Math.floor((state / 2 ** 32) * limit);
    };
    while (goesOn()) {
      if (below(5) === 0) await this.#write(ordinaryWrites(below));
      else await this.#transact(works[below(works.length)] ?? assert.fail(), below);
    }
  }

  /** @param query returns the rows that the cluster has now */
  async check(query: (sql: string) => Promise<unknown>): Promise<void> {
    const local = new Database(':memory:');
    local.exec(['PRAGMA foreign_keys = ON', ...schema].join(';'));
    const entries = this.#committed
      .filter(({ index }) => index !== undefined)
      .sort((left, right) => Number(left.index) - Number(right.index));
    let reads = this.#committed.filter(({ index }) => index === undefined);
    const isRight = ({ steps }: Committed): boolean =>
      steps.every(([statement, given]) => repeat(local, statement, given) === describe(given));
    const tickets = new Set<number>();
    for (const { steps, index = 0 } of entries) {
      reads = reads.filter((read) => read.knownIndex >= index || !isRight(read));
      local.exec('BEGIN');
      for (const [statement, given] of steps) {
        const where = `entry ${index}: ${sqlOf(statement)}`;
        assert.equal(describe(given), repeat(local, statement, given), where);
        if (!/'(?:gone|kept|held)'\)$/.test(sqlOf(statement))) continue;
        const id = given.last_insert_id ?? 0;
        assert.ok(!tickets.has(id), `AUTOINCREMENT gives ${id} twice, in ${where}`);
        tickets.add(id);
      }
      local.exec('COMMIT');
    }
    const stale = reads.filter((read) => !isRight(read));
    assert.deepEqual(stale, [], 'a transaction that only reads sees one state, and a current one');
    for (const table of tables) {
      const sql = `SELECT rowid, * FROM ${table} ORDER BY rowid`;
      assert.deepEqual(await query(sql), local.prepare(sql).raw().all(), table);
    }
    local.close();
  }

  #noteCommit(steps: Committed['steps'], index: number | undefined, knownIndex: number): void {
    this.#committed.push({ steps, index, knownIndex });
    this.#knownIndex = Math.max(this.#knownIndex, index ?? 0);
  }

  async #write(statements: readonly Statement[]): Promise<void> {
    const [texts, key] = [statements.map(sqlOf), randomUUID()];
    const { results = [], raft_index: index } = await untilKnown(
      () => this.#send('POST', '/db/execute?transaction&raft_index', texts, key),
      (reply) => reply.results !== undefined,
    );
    const steps = statements.map((one, at) => [one, results[at] ?? assert.fail()] as const);
    this.#noteCommit(steps, index ?? assert.fail(), 0);
  }

  async #transact(work: Work, below: Below): Promise<void> {
    const { id } = (await this.#send('POST', '/db/transaction?concurrent')) ?? {};
    if (id === undefined) return;
    const path = `/db/transaction/${id}`;
    const steps: (readonly [Statement, Result])[] = [];
    let knownIndex = 0;
    let reply: Reply | undefined;
    try {
      await work(async (statement) => {
        knownIndex = this.#knownIndex;
        reply = await this.#send('POST', path, [sqlOf(statement)]);
        const [result] = reply?.results ?? [];
        if (result === undefined) throw new Ended();
        steps.push([statement, result]);
        return result;
      }, below);
      reply = await this.#commit(path, below(4) === 0 ? 2 : 1);
    } catch (error) {
      if (!(error instanceof Ended)) throw error;
      await this.#send('DELETE', path);
    }
    if (reply?.state === 'committed') {
      this.counts.commits += 1;
      this.#noteCommit(steps, reply.raft_index, knownIndex);
    } else this.counts[reply?.code === 'transaction_conflict' ? 'conflicts' : 'lost'] += 1;
  }

  /** Sends the commit so many times at once. All must report the same entry, or none. */
  async #commit(path: string, times: number): Promise<Reply> {
    const isOutcome = ({ state, code = '', applied }: Reply): boolean =>
      state === 'committed' || (code.startsWith('transaction_') && applied === 'no');
    const replies = await Promise.all(
      Array.from({ length: times }, () =>
        untilKnown(() => this.#send('POST', `${path}/commit`), isOutcome),
      ),
    );
    assert.equal(
      new Set(replies.map((reply) => reply.raft_index)).size,
      1,
      JSON.stringify(replies),
    );
    return replies[0] ?? assert.fail();
  }
}

const untilKnown = async (
  send: () => Promise<Reply | undefined>,
  isKnown: (reply: Reply) => boolean,
): Promise<Reply> => {
  let reply: Reply | undefined;
  for (const untilMs = performance.now() + 120_000; performance.now() < untilMs;) {
    reply = await send();
    if (reply !== undefined && isKnown(reply)) return reply;
  }
  return assert.fail(`no outcome: ${JSON.stringify(reply)}`);
};

const describe = ({ error, values = [], rows_affected: changes = 0 }: Result): string =>
  error ?? (values.length > 0 ? JSON.stringify(values) : `${changes} rows`);

const repeat = (local: Database.Database, statement: Statement, given: Result): string => {
  const sql = typeof statement === 'string' ? statement : statement.local(given);
  try {
    const prepared = local.prepare(sql);
    if (prepared.reader) return describe({ values: prepared.raw().all() as unknown[][] });
    const { changes } = prepared.run();
    return describe({ rows_affected: /^(?:INSERT|UPDATE|DELETE)/.test(sql) ? changes : 0 });
  } catch (error) {
    return (error as Error).message;
  }
};
