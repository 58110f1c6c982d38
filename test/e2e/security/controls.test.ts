// Every control against every way to run SQL, at the leader and through a follower, on real nodes.
// A new way in is one row of `ways`, and a new control one row of `withdrawals` or `limits`.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { bodyBytesMax } from '#base/limits.ts';
import { proposeDeadlineMs } from '#service/limits.ts';
import { extensionAt, needsCompiler } from '#test/db/extensions/support.ts';
import {
  endless,
  expiringIn,
  newUser,
  runningAt,
  setUsers,
  startPatientCluster,
  type TestUser,
  type UserEntry,
} from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { readFileIfExists, removeDirectory } from '#test/harness/files.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { CallClient } from '#test/http/hrana/call-client.ts';
import { batch, execute } from '#test/http/hrana/client.ts';
import { closeStream, openStream, SocketClient } from '#test/http/hrana/socket-client.ts';
import { OidcIssuer } from '#test/security/auth/oidc-issuer.ts';

/** Sends a body, which is JSON unless it is a string, and returns the body of the response. */
type Post = (path: string, body: unknown) => Promise<string>;
/** Sends requests on one stream of a new WebSocket, and returns the responses. */
type Send = (requests: readonly object[]) => Promise<string>;

interface Way {
  readonly name: string;
  /** All that it needs. The tests withdraw the last one. */
  readonly perms: readonly string[];
  readonly onlyReads?: true;
  /** What it posts are calls on one new WebSocket. */
  readonly usesCalls?: true;
  /** Runs the statements to their end, and returns what the server said. */
  readonly run: (post: Post, statements: readonly string[], send: Send) => Promise<string>;
}

const failed = /"error":[{"]|"step_errors":\[[^\]]*\{|^closed$/;
const writer = ['query', 'execute'];
const transactor = [...writer, 'transaction'];

const db =
  (path: string): Way['run'] =>
  (post, statements) =>
    post(path, statements);

const transaction =
  (suffix: string): Way['run'] =>
  async (post, statements) => {
    const opened = await post(`/db/transaction${suffix}`, '');
    if (failed.test(opened)) return opened;
    const path = `/db/transaction/${(JSON.parse(opened) as { id: string }).id}`;
    return (await post(path, statements)) + (await post(`${path}/commit`, ''));
  };

/** A pipeline that stores the first text, as clients do, and names it by its id. */
const pipeline =
  (
    requestsOf: (statements: readonly object[]) => readonly object[],
    path = '/v2/pipeline',
  ): Way['run'] =>
  (post, statements) =>
    post(path, {
      requests: [
        { type: 'store_sql', sql_id: 1, sql: statements[0] },
        ...requestsOf(statements.map(() => ({ sql_id: 1 }))),
        { type: 'close' },
      ],
    });
const shellPath = '/db/pipeline';
const repeatablePath = '/v3/repeatable';
const shellRepeatablePath = '/db/repeatable';
const executeEach = (statements: readonly object[]) =>
  statements.map((stmt) => ({ type: 'execute', stmt }));

/** That route takes a COMMIT only in a later request than its BEGIN, as the clients send it. */
const repeatableTransaction: Way['run'] = async (post, statements) => {
  const steps = executeEach([{ sql: 'BEGIN' }, ...statements.map(() => ({ sql_id: 1 }))]);
  const requests = [{ type: 'store_sql', sql_id: 1, sql: statements[0] }, ...steps];
  const begun = await post(repeatablePath, { requests });
  const baton = /"baton":"([^"]+)"/.exec(begun)?.[1];
  if (baton === undefined) return begun;
  const hasFailed = begun.includes('"type":"error"');
  const ending = [...executeEach(hasFailed ? [] : [{ sql: 'COMMIT' }]), { type: 'close' }];
  const ended = await post(repeatablePath, { baton, requests: ending });
  return hasFailed ? begun : ended;
};

const stepsOf = (texts: readonly string[]) => ({ steps: texts.map((sql) => ({ stmt: { sql } })) });

/** The same over a WebSocket, where the size limit applies to each request. */
const socket =
  (requestsOf: (statements: readonly object[]) => readonly object[]): Way['run'] =>
  (_post, statements, send) =>
    send([
      { type: 'store_sql', sql_id: 1, sql: statements[0] },
      ...requestsOf(statements.map(() => ({ sql_id: 1 }))),
    ]);
const inOneBatch = (statements: readonly object[]) => ({
  type: 'batch',
  batch: { steps: statements.map((stmt) => ({ stmt })) },
});

const ways: readonly Way[] = [
  { name: 'query', perms: ['query'], onlyReads: true, run: db('/db/query') },
  { name: 'local-query', perms: ['query'], onlyReads: true, run: db('/db/query?level=none') },
  { name: 'execute', perms: ['execute'], run: db('/db/execute') },
  { name: 'request', perms: writer, run: db('/db/request') },
  { name: 'queue', perms: ['execute'], run: db('/db/execute?queue&wait&timeout=100s') },
  { name: 'transaction', perms: transactor, run: transaction('') },
  { name: 'concurrent-transaction', perms: transactor, run: transaction('?concurrent') },
  { name: 'read-transaction', perms: ['query'], onlyReads: true, run: transaction('/read-only') },
  { name: 'load', perms: ['load'], run: (post, texts) => post('/db/load', `${texts.join(';')};`) },
  { name: 'libsql-read', perms: ['query'], onlyReads: true, run: pipeline(executeEach) },
  { name: 'libsql-execute', perms: writer, run: pipeline(executeEach) },
  { name: 'libsql-batch', perms: writer, run: pipeline((statements) => [batch(statements)]) },
  {
    name: 'libsql-sequence',
    perms: writer,
    run: pipeline((statements) => statements.map((sql) => ({ type: 'sequence', ...sql }))),
  },
  {
    name: 'libsql-transaction',
    perms: transactor,
    run: pipeline((statements) =>
      executeEach([{ sql: 'BEGIN' }, ...statements, { sql: 'COMMIT' }]),
    ),
  },
  {
    // The first statement goes to the leader with BEGIN.
    name: 'libsql-transaction-batch',
    perms: transactor,
    run: pipeline((statements) => [
      inOneBatch([{ sql: 'BEGIN' }, ...statements]),
      execute('COMMIT'),
    ]),
  },
  {
    name: 'libsql-concurrent',
    perms: transactor,
    run: pipeline((statements) => [
      inOneBatch([{ sql: 'BEGIN CONCURRENT' }, ...statements]),
      execute('COMMIT'),
    ]),
  },
  {
    name: 'libsql-read-transaction',
    perms: ['query'],
    onlyReads: true,
    run: pipeline((statements) =>
      executeEach([{ sql: 'BEGIN TRANSACTION READONLY' }, ...statements, { sql: 'COMMIT' }]),
    ),
  },
  { name: 'shell-read', perms: ['query'], onlyReads: true, run: pipeline(executeEach, shellPath) },
  { name: 'shell-execute', perms: writer, run: pipeline(executeEach, shellPath) },
  {
    name: 'shell-transaction',
    perms: transactor,
    run: pipeline(
      (statements) => executeEach([{ sql: 'BEGIN' }, ...statements, { sql: 'COMMIT' }]),
      shellPath,
    ),
  },
  { name: 'shell-repeatable', perms: writer, run: pipeline(executeEach, shellRepeatablePath) },
  { name: 'repeatable-execute', perms: writer, run: pipeline(executeEach, repeatablePath) },
  { name: 'repeatable-transaction', perms: transactor, run: repeatableTransaction },
  {
    name: 'call-read',
    perms: ['query'],
    onlyReads: true,
    usesCalls: true,
    run: pipeline(executeEach),
  },
  { name: 'call-execute', perms: writer, usesCalls: true, run: pipeline(executeEach) },
  { name: 'call-transaction', perms: transactor, usesCalls: true, run: repeatableTransaction },
  {
    name: 'libsql-cursor',
    perms: writer,
    run: (post, texts) => post('/v3/cursor', { batch: stepsOf(texts) }),
  },
  {
    name: 'v1-execute',
    perms: writer,
    run: (post, texts) => post('/v1/execute', { stmt: { sql: texts.join(';') } }),
  },
  {
    name: 'v1-batch',
    perms: writer,
    run: (post, texts) => post('/v1/batch', { batch: stepsOf(texts) }),
  },
  {
    name: 'socket-read',
    perms: ['query'],
    onlyReads: true,
    run: socket((statements) => [inOneBatch(statements)]),
  },
  { name: 'socket-batch', perms: writer, run: socket((statements) => [batch(statements)]) },
  {
    name: 'socket-transaction',
    perms: transactor,
    run: socket((statements) => [execute('BEGIN'), inOneBatch(statements), execute('COMMIT')]),
  },
  {
    name: 'socket-cursor',
    perms: writer,
    run: socket((statements) => [
      { ...inOneBatch(statements), type: 'open_cursor', cursor_id: 1 },
      { type: 'fetch_cursor', cursor_id: 1, max_count: 100 },
    ]),
  },
];

/** Returns the claims of the next JSON Web Token. */
type Claims = () => object;

/** A way in which a user can lose access. */
interface Withdrawal {
  readonly name: string;
  /** The user's new entry in the auth file; undefined removes the user. */
  readonly change: (entry: UserEntry, way: Way) => UserEntry | undefined;
  readonly refusal: RegExp;
  readonly credential?: 'basic';
  /** The user logs in with a JSON Web Token. */
  readonly claims?: Claims;
  /** The beginning of the names of the ways to which it does not apply. */
  readonly except?: string;
}

const unauthenticated = /unauthenticated|UNAUTHORIZED|leader does not accept|^closed|"closed"/;

const withdrawals: readonly Withdrawal[] = [
  {
    name: 'a permission',
    change: (entry, { perms }) => ({ ...entry, perms: perms.slice(0, -1) }),
    refusal: /lacks the permission/,
  },
  {
    name: "a token's permission",
    change: (entry, { perms }) => ({
      ...entry,
      tokens: entry.tokens.map((token) => ({ ...token, perms: ['status', ...perms.slice(0, -1)] })),
    }),
    refusal: /lacks the permission/,
  },
  {
    name: 'a table rule',
    change: (entry) => ({ ...entry, tables: { read: ['other'], write: ['other'] } }),
    refusal: /table rules of this user/,
    // The auth file allows no table rules together with this permission.
    except: 'load',
  },
  {
    name: 'an address rule',
    change: (entry) => ({ ...entry, allow_from: ['192.0.2.0/24'] }),
    refusal: unauthenticated,
  },
  { name: 'expiry', change: (entry) => expiringIn(-2000, entry), refusal: unauthenticated },
  {
    name: 'a revoked token',
    change: (entry) => ({ ...entry, tokens: [] }),
    refusal: unauthenticated,
  },
  {
    name: 'a new password',
    change: (entry) => ({ ...entry, password: 'another password of the tests' }),
    refusal: unauthenticated,
    credential: 'basic',
    // A WebSocket takes no password.
    except: 'socket',
  },
  {
    name: "a JSON Web Token's revoked signer",
    change: (entry) => ({ ...entry, signers: [] }),
    refusal: unauthenticated,
    claims: () => ({}),
  },
  { name: 'a removed user', change: () => undefined, refusal: unauthenticated },
];

const limits = [
  {
    name: 'BIG-11 the size limit',
    rules: {},
    statements: () => Array(9).fill(`SELECT 1 /*${' '.repeat(bodyBytesMax / 8 - 100)}*/ + 1`),
    refusal: /body_too_large/i,
    // A load is as large as its database.
    except: 'load',
  },
  {
    name: "LIM-01 a user's time limit",
    rules: { statement_deadline_ms: 100, write_timeout_ms: 100 },
    statements: (way: Way) => [statementOf(way, `(${endless})`)],
    refusal: /query timeout|"(TRANSACTION_)?TIMEOUT"|write_timeout_ms of the user/,
  },
];

/** Never ends. Without a compiler it also keeps a core busy, which makes the tests much slower. */
const neverEnding = needsCompiler.skip ? `(${endless})` : 'hang()';
const extensionDirectory = mkdtempSync(join(tmpdir(), 'stockade-controls-'));

const compileHang = () => {
  const path = join(extensionDirectory, 'hang.so');
  const headers = join(import.meta.dirname, '../../../node_modules/better-sqlite3/deps/sqlite3');
  const source = join(import.meta.dirname, 'hang.c');
  execFileSync('cc', ['-shared', '-fPIC', '-I', headers, '-o', path, source]);
  return extensionAt(path, { functions: ['hang'], deterministic: ['hang'] });
};

let cluster: Cluster;
let issuer: OidcIssuer;
let usersCreated = 0;
let mark: string;

before(async () => {
  issuer = await OidcIssuer.start();
  // A small pool starts fewer readers for endless reads.
  const settings = `auth.issuerCa: ../issuer.crt
db.readers: 2
db.extensions: ${JSON.stringify(needsCompiler.skip ? [] : [compileHang()])}
`;
  cluster = await startPatientCluster(2, settings);
  writeFileSync(join(cluster.directory, 'issuer.crt'), issuer.ca);
  await cluster.execute(0, ['CREATE TABLE t(v)', "INSERT INTO t VALUES ('seed')"]);
  const empty = { headers: { 'idempotency-key': 'k' }, body: '{"requests":[]}' };
  mark = String((await cluster.request(0, repeatablePath, empty)).headers['stockade-mark']);
});
after(async () => {
  issuer.close();
  await cluster.remove();
  removeDirectory(extensionDirectory);
});

const statementOf = (way: Way, value: string): string =>
  way.onlyReads ? `SELECT ${value} FROM t` : `INSERT INTO t VALUES (${value})`;

/** One way in at one node. */
interface Entrance {
  readonly way: Way;
  readonly at: number;
}

/** An entrance with a user of its own. */
interface Cell extends Entrance {
  readonly user: TestUser;
}

/** @param except the beginning of the names of the ways to leave out */
const entrancesExcept = (except?: string): readonly Entrance[] =>
  ways
    .filter(({ name }) => except === undefined || !name.startsWith(except))
    .flatMap((way) => [0, 1].map((at) => ({ way, at })));

/** With `execute` alone, a statement cannot read a column. */
const withQuery = (entrances: readonly Entrance[]): readonly Entrance[] =>
  entrances.map(({ way, at }) => ({
    way: { ...way, perms: [...new Set([...way.perms, 'query'])] },
    at,
  }));

const attemptsMax = 6;

/** `attempt` returns the entrances for which it was conclusive. The others are tried again. */
const tryUntilConclusive = async (
  entrances: readonly Entrance[],
  attempt: (open: readonly Entrance[], failures: number) => Promise<readonly Entrance[]>,
): Promise<void> => {
  for (let open = entrances, failures = 0; open.length > 0; failures++) {
    assert.ok(failures < attemptsMax, `inconclusive: ${open.map(({ way }) => way.name).join()}`);
    const done = await attempt(open, failures);
    open = open.filter(({ way, at }) => !done.some((one) => one.way === way && one.at === at));
  }
};

/** The user, with a new JSON Web Token for each request. */
const withSigner = ({ entry, basic }: TestUser, claims: Claims): TestUser => {
  const sub = `subject:${entry.username}`;
  return {
    entry: { ...entry, signers: [issuer.signer({ sub })] },
    basic,
    get bearer() {
      return `Bearer ${issuer.sign({ sub, ...claims() })}`;
    },
  };
};

const createCells = async (
  entrances: readonly Entrance[],
  rules: object,
  claims?: Claims,
): Promise<readonly Cell[]> => {
  usersCreated += 1;
  const cells = entrances.map(({ way, at }) => {
    const user = newUser(`${way.name}-${at}-${usersCreated}`, { perms: way.perms, ...rules });
    return { way, at, user: claims === undefined ? user : withSigner(user, claims) };
  });
  await setUsers(
    cluster,
    cells.map(({ user }) => user.entry),
  );
  return cells;
};

const run = (
  { way, at, user }: Cell,
  statements: readonly string[],
  credential: 'basic' | 'bearer' = 'bearer',
): Promise<string> =>
  (way.usesCalls ? runCalls(way, at, user[credential]) : way.run)(
    async (path, body) => {
      const response = await cluster
        .request(at, path, {
          user: undefined,
          timeoutMs,
          // A revocation closes the connection, so it must not be shared.
          headers: {
            authorization: user[credential],
            connection: 'close',
            ...([repeatablePath, shellRepeatablePath].includes(path) && {
              'idempotency-key': randomUUID(),
              'stockade-mark': mark,
            }),
          },
          body: typeof body === 'string' ? body : JSON.stringify(body),
        })
        .catch((error: NodeJS.ErrnoException) => {
          if (error.code !== 'ECONNRESET') throw error;
        });
      return response?.text ?? 'closed';
    },
    statements,
    (requests) => sendOnSocket(at, user, requests),
  );

/** Replaces the `post` of a way. The text of a refused handshake stands for that of a call. */
const runCalls =
  (way: Way, at: number, authorization: string): Way['run'] =>
  async (_post, statements, send) => {
    const { port } = new URL(cluster.file.nodes[at]?.url ?? '');
    const options = { ca: readFileSync(cluster.file.ca), headers: { authorization } };
    const client = new CallClient(Number(port), options);
    const opened = await client.opened;
    if (opened !== 'open') return opened;
    const post: Post = async (_path, body) =>
      (await client.send({ key: randomUUID(), mark }, JSON.stringify(body))).text;
    return way.run(post, statements, send).finally(() => client.socket.close());
  };

const sendOnSocket = async (at: number, user: TestUser, requests: readonly object[]) => {
  const { port } = new URL(cluster.file.nodes[at]?.url ?? '');
  const client = new SocketClient(Number(port), { ca: readFileSync(cluster.file.ca) });
  const hello = client.hello(user.bearer.slice('Bearer '.length));
  const responses = await client.send(1, openStream, ...requests, closeStream);
  client.socket.close();
  return (await hello) + JSON.stringify(responses);
};

/** The cells whose statement is with a reader or the writer, or waits for the writer. */
const startedOf = async (cells: readonly Cell[]): Promise<readonly Cell[]> => {
  const running = [...(await runningAt(cluster, 0)), ...(await runningAt(cluster, 1))];
  const started = running.filter(({ state }) => /reading|waiting|proposed|executing/.test(state));
  return cells.filter(({ user }) => started.some((query) => query.user === user.entry.username));
};

/** Sends an endless statement for each cell not in `pending`, where it stays until it ends. */
const sendEndlessWork = (
  cells: readonly Cell[],
  pending: Map<Cell, Promise<string>>,
  credential?: 'basic',
): void => {
  for (const cell of cells.filter((one) => !pending.has(one))) {
    const response = run(cell, [statementOf(cell.way, neverEnding)], credential);
    pending.set(
      cell,
      response.finally(() => pending.delete(cell)),
    );
  }
};

/** Returns the pending responses, once each statement is with a reader or the writer. */
const startEndlessWork = async (cells: readonly Cell[], credential?: 'basic') => {
  const pending = new Map<Cell, Promise<string>>();
  // Writes go first, because endless reads would occupy the readers that authorize them.
  for (const group of [cells.filter(({ way }) => way.onlyReads !== true), cells]) {
    await eventually('all requests have been authorized', async () => {
      // On a busy machine, one may time out while readers start. It is then sent again.
      sendEndlessWork(group, pending, credential);
      const started = await startedOf(group);
      return group.every((cell) => pending.has(cell) && started.includes(cell));
    });
  }
  return cells.map((cell) => pending.get(cell) ?? assert.fail());
};

/** Returns the responses of the cells whose statement was seen to start. */
const runEndlessWorkUntilStopped = async (cells: readonly Cell[]) => {
  const pending = new Map<Cell, Promise<string>>();
  sendEndlessWork(cells, pending);
  const responses = [...pending];
  const started = new Set<Cell>();
  await eventually('all work has been stopped', async () => {
    for (const cell of await startedOf(cells)) started.add(cell);
    return pending.size === 0;
  });
  return new Map(responses.filter(([cell]) => started.has(cell)));
};

const withdraw = (cells: readonly Cell[], { change }: Withdrawal): Promise<void> =>
  setUsers(
    cluster,
    cells.flatMap(({ user, way }) => change(user.entry, way) ?? []),
  );

const assertAll = async (
  cells: readonly Cell[],
  responses: readonly Promise<string>[],
  expected: RegExp,
) => {
  const wrong = (await Promise.all(responses))
    .map((text, at) => ({ user: cells[at]?.user.entry.username, text }))
    .filter(({ text }) => !expected.test(text));
  assert.deepEqual(
    wrong.map(({ user, text }) => `${user}: ${text.slice(0, 500)}`),
    [],
  );
};

const assertNothingWritten = async (): Promise<void> => {
  await eventually(
    'nothing is running',
    async () => (await runningAt(cluster, 0)).length + (await runningAt(cluster, 1)).length === 0,
  );
  assert.deepEqual(await cluster.query(0, 'SELECT v FROM t', 'strong'), [['seed']]);
};

const waitForDenials = async (cells: readonly Cell[], by = ''): Promise<void> => {
  for (const [at, { data }] of cluster.file.nodes.entries()) {
    const path = join(data, 'audit', 'audit.log');
    let log = '';
    for (const { user } of cells.filter((cell) => cell.at === at)) {
      const record = new RegExp(`"event":"denied".*"user":"${user.entry.username}"${by}`);
      await eventually(`${path} has ${record}`, async () => {
        if (!record.test(log)) log = readFileSync(path, 'utf8');
        return record.test(log);
      });
    }
  }
};

test('every way in works for a user with only the permissions that it needs', async () => {
  const cells = await createCells(entrancesExcept(), {});
  for (const cell of cells) {
    const response = await run(cell, [statementOf(cell.way, "'allowed'")]);
    assert.doesNotMatch(response, failed, cell.user.entry.username);
  }
  const writes = cells.filter(({ way }) => way.onlyReads !== true).length;
  assert.deepEqual(await cluster.query(0, "SELECT count(*) FROM t WHERE v = 'allowed'"), [
    [writes],
  ]);
  await cluster.execute(0, ["DELETE FROM t WHERE v = 'allowed'"]);
});

test('AUD-12 reads are audited on every way in', async () => {
  const cells = await createCells(withQuery(entrancesExcept()), { audit_reads: true });
  const paths = cluster.file.nodes.map(({ data }) => join(data, 'audit', 'audit.log.reads'));
  for (const cell of cells) {
    await run(cell, ["SELECT v FROM t WHERE v = 'private'"]);
    const record = new RegExp(
      `"user":"${cell.user.entry.username}","token":.*"tables":"t","sql":"SELECT v FROM t WHERE v = \\?`,
    );
    await eventually(`a log has ${record}`, async () =>
      record.test(paths.map(readFileIfExists).join('')),
    );
  }
});

for (const withdrawal of withdrawals) {
  const { name, refusal, credential, except, claims } = withdrawal;

  test(`AZ-07 AUD-10 ${name} refuses new work on every way in`, async () => {
    const cells = await createCells(entrancesExcept(except), {}, claims);
    await withdraw(cells, withdrawal);
    const responses = cells.map((cell) => run(cell, [statementOf(cell.way, '1')], credential));
    await assertAll(cells, responses, refusal);
    await assertNothingWritten();
    // So many failed logins share lines in the audit log.
    if (refusal !== unauthenticated) await waitForDenials(cells);
  });

  test(`AZ-08 AUD-10 ${name} stops running work on every way in`, async () => {
    // The withdrawal also rolls back an open transaction, which may come first.
    const stopped = new RegExp(`${refusal.source}|its user changed`);
    await tryUntilConclusive(entrancesExcept(except), async (open) => {
      const cells = await createCells(open, {}, claims);
      const sentMs = performance.now();
      const responses = await startEndlessWork(cells, credential);
      await withdraw(cells, withdrawal);
      // After a slow start, a request may reach its deadline first. It is then tried again.
      const wasSlow = performance.now() - sentMs > proposeDeadlineMs / 2;
      const texts = await Promise.all(responses);
      const isConclusive = (_: unknown, at: number) => !wasSlow || stopped.test(texts[at] ?? '');
      const done = cells.filter(isConclusive);
      await assertAll(done, responses.filter(isConclusive), stopped);
      await assertNothingWritten();
      await waitForDenials(done.filter(({ way }) => !way.perms.includes('transaction')));
      return done;
    });
  });
}

test('AZ-08 AUD-10 the expiry of a JSON Web Token stops running work on every way in', async () => {
  // Work that did not start before its token expired shows nothing, and is sent again. That takes
  // new users, because a user's denials share lines in the audit log.
  await tryUntilConclusive(entrancesExcept(), async (open, failures) => {
    const lifetimeSeconds = 2 + 4 * failures;
    const cells = await createCells(open, {}, () => ({
      exp: Date.now() / 1000 + lifetimeSeconds,
    }));
    const responses = await runEndlessWorkUntilStopped(cells);
    const started = [...responses.keys()];
    await assertAll(started, [...responses.values()], unauthenticated);
    await assertNothingWritten();
    await waitForDenials(started, ',"by":"jwt [0-9a-f]{16} subject:');
    return started;
  });
});

test('JWT-03 a read-only JSON Web Token reads, and writes on no way in', async () => {
  const cells = await createCells(entrancesExcept(), {}, () => ({ a: 'ro' }));
  for (const cell of cells) {
    const response = run(cell, [statementOf(cell.way, '1')]);
    if (cell.way.onlyReads) assert.doesNotMatch(await response, failed);
    else await assertAll([cell], [response], /lacks the permission/);
  }
  await assertNothingWritten();
});

for (const { name, rules, statements, refusal, except } of limits) {
  test(`${name} holds on every way in`, async () => {
    const cells = await createCells(entrancesExcept(except), rules);
    for (const cell of cells) await assertAll([cell], [run(cell, statements(cell.way))], refusal);
    await assertNothingWritten();
  });
}

test('JWT-05 an issuer that cannot be reached raises an alarm until its signer is revoked', async () => {
  const iss = `${issuer.url}/missing`;
  const signers = [{ ...issuer.signer({ sub: 'billing' }), issuer: iss }];
  await setUsers(cluster, [newUser('of-a-lost-issuer', { perms: ['query'], signers }).entry]);
  const agent = new Agent({ ca: readFileSync(cluster.file.ca) });
  const headers = { authorization: `Bearer ${issuer.sign({ iss })}` };
  assert.equal((await sendRequest(agent, cluster.portBase, '/whoami', { headers })).status, 401);
  const hasAlarm = async (): Promise<boolean> =>
    /issuer_unreachable.*missing cannot be fetched/s.test(
      (await cluster.request(0, '/status')).text,
    );
  await eventually('the alarm is raised', hasAlarm);
  await setUsers(cluster, []);
  await eventually('the alarm is cleared', async () => !(await hasAlarm()));
});

test('AZ-21 a granted view can be read through every way in, and its table through none', async () => {
  await cluster.execute(0, [
    "CREATE TABLE person AS SELECT 'ada' AS name, 10 AS salary",
    'CREATE VIEW staff AS SELECT name FROM person',
  ]);
  const tables = { read: ['t'], write: ['t'], views: ['staff'] };
  for (const cell of await createCells(withQuery(entrancesExcept('load')), { tables })) {
    const read = (query: string) => run(cell, [statementOf(cell.way, `(${query})`)]);
    assert.doesNotMatch(await read('SELECT name FROM staff'), failed, cell.way.name);
    const disguised = 'WITH staff AS (SELECT salary FROM person) SELECT * FROM staff';
    assert.match(await read(disguised), /read the table person/, cell.way.name);
  }
  await cluster.execute(0, ["DELETE FROM t WHERE v = 'ada'"]);
});

test('AZ-08 a new password stops a read that was forwarded to an earlier leader', async () => {
  const at = 1 - (await cluster.waitForLeader()).at;
  const cells = await createCells(
    entrancesExcept().filter((one) => one.way.name === 'query' && one.at === at),
    {},
  );
  const responses = await startEndlessWork(cells, 'basic');
  await cluster.transferTo(at);
  await withdraw(
    cells,
    withdrawals.find(({ credential }) => credential === 'basic') ?? assert.fail(),
  );
  await assertAll(cells, responses, unauthenticated);
  await assertNothingWritten();
});
