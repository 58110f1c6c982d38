// Runs the table in cases.json against a client, so that all our clients follow the same rules.
// A language needs only a function that makes one call: the server and the checks are here.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';
import { timeoutMs as patientMs } from '#test/harness/wait.ts';
import { type NodeError, type Script, ScriptedServer } from './scripted-server.ts';

/**
 * The call that a case is about. Each case has a new connection, and all SQL may be `SELECT 1` or
 * `INSERT INTO t VALUES (1)`.
 *
 * | Kind       | The request before it         | The call                              |
 * |------------|-------------------------------|---------------------------------------|
 * | `read`     | A read, unless `isFirst`      | A SELECT outside a transaction        |
 * | `write`    | A read, unless `isFirst`      | An INSERT outside a transaction       |
 * | `begin`    | A read                        | The first INSERT of a transaction     |
 * | `step`     | A transaction's first INSERT  | Its second INSERT                     |
 * | `commit`   | A transaction's first INSERT  | Its commit                            |
 * | `rollback` | A transaction's first INSERT  | Its rollback                          |
 */
export type CallKind = 'read' | 'write' | 'begin' | 'step' | 'commit' | 'rollback';

/** What a client needs for a case. */
export interface Trial {
  readonly call: CallKind;
  readonly isFirst: boolean;
  readonly url: string;
  /** The path of the CA certificate. */
  readonly ca: string;
  readonly token: string;
  /** The deadline of each call. */
  readonly timeoutMs: number;
  /** If it is given, the client must first open its sockets, with SQL that has `warmUpText`. */
  readonly countSocketCalls?: () => number;
}

/** Resolves to `ok`, or to the code of the first error. It may then roll back, but need not. */
export type Perform = (trial: Trial) => Promise<string>;

export interface Case extends Pick<Script, 'server'> {
  readonly name: string;
  readonly call: CallKind;
  /** The call is the first of its connection, so it has no mark. */
  readonly isFirst?: boolean;
  /** The server closes its port after the last attempt, so the call lasts until its deadline. */
  readonly expires?: boolean;
  readonly attempts: readonly {
    /** See `Script.replies`. */
    readonly reply: string;
    /** The number of the attempt whose reply had this `Stockade-Mark`. 0 precedes the call. */
    readonly mark?: number;
    /** The request has `Stockade-Repeat`. */
    readonly repeat?: boolean;
  }[];
  readonly outcome: string;
}

const table = JSON.parse(readFileSync(new URL('./cases.json', import.meta.url), 'utf8')) as {
  readonly errors: Readonly<Record<string, NodeError>>;
  readonly cases: readonly Case[];
};

const token = 'token-of-the-cases';
/** The first deadline of a case that `expires`. It doubles while the machine is too slow for it. */
const shortMs = 300;

interface RunOptions {
  /** A call begins on a socket. */
  readonly hasSocket?: boolean;
  readonly path?: string;
  /** Whether the client can meet a case at all. */
  readonly applies?: (row: Case) => boolean;
}

/** Runs each case as a subtest, one at a time. */
export const runCases = async (
  t: TestContext,
  perform: Perform,
  { hasSocket = false, path = '/v3/repeatable', applies = () => true }: RunOptions = {},
): Promise<void> => {
  const files = await Cluster.withoutNodes(1);
  t.after(() => files.remove());
  for (const row of table.cases.filter(applies)) {
    // A server that has served no call gets no handshake.
    if (hasSocket && row.attempts.length === 0) continue;
    await t.test(row.name, async () => {
      let timeoutMs = row.expires ? shortMs : patientMs;
      while (!(await tryCase(row, files, perform, timeoutMs, { hasSocket, path }))) timeoutMs *= 2;
    });
  }
};

/** Returns false, without a verdict, if the machine may have been too slow for a short deadline. */
const tryCase = async (
  { call, isFirst = false, expires = false, server: kind, attempts, outcome }: Case,
  files: Cluster,
  perform: Perform,
  timeoutMs: number,
  { hasSocket, path: expectedPath }: { readonly hasSocket: boolean; readonly path: string },
): Promise<boolean> => {
  using server = await ScriptedServer.start(files.directory, {
    ...(kind && { server: kind }),
    hasSocket,
    hasPrelude: !isFirst,
    closesAtEnd: expires,
    replies: attempts.map(({ reply }) => table.errors[reply] ?? reply),
  });
  const ca = kind === 'of another CA' ? files.file.peerCa : files.file.ca;
  const socket = hasSocket && { countSocketCalls: () => server.socketCallCount };
  const actual = await perform({ call, isFirst, url: server.url, ca, token, timeoutMs, ...socket });
  const leftMs = server.attempts.map(({ headers }) => Number(headers['stockade-timeout-ms']));
  const wasLate = attempts.length > 0 && !((leftMs[attempts.length - 1] ?? 0) > timeoutMs / 2);
  // A stall of the client shows only in the outcome. A wrong rule fails at every deadline.
  const isRushed = expires && (wasLate || server.slowestMs > timeoutMs / 4 || actual !== outcome);
  if (isRushed && timeoutMs < 32 * shortMs) return false;

  const [first] = server.attempts;
  // A client that stalls for seconds gives up its socket.
  if (hasSocket && !first?.isOnSocket && server.slowestMs > 1000) return false;
  assert.equal(first?.isOnSocket ?? false, hasSocket);
  assert.deepEqual(
    server.attempts.map(({ path, body, headers }) => ({
      path,
      body,
      login: headers.authorization,
      key: headers['idempotency-key'],
      number: headers['stockade-attempt'],
      mark: headers['stockade-mark'],
      repeat: headers['stockade-repeat'],
    })),
    attempts.map(({ mark, repeat }, at) => ({
      path: expectedPath,
      body: first?.body,
      login: `Bearer ${token}`,
      key: first?.headers['idempotency-key'] ?? 'a key',
      number: String(at + 1),
      mark: mark === undefined ? undefined : `mark-${mark}`,
      repeat: repeat ? '1' : undefined,
    })),
  );
  for (const [at, ms] of leftMs.entries())
    assert.ok(Number.isInteger(ms) && ms > 0 && ms <= (leftMs[at - 1] ?? timeoutMs), leftMs.join());
  // A pause precedes an attempt, unless the reply before it has only brought a mark.
  if (attempts.length > 2) assert.notEqual(leftMs.at(-1), leftMs[0]);
  assert.deepEqual(server.faults, []);
  assert.equal(actual, outcome);
  return true;
};
