// A leader and a follower in one process. Each has a database of its own, so a test can tell which
// of them has served a read.
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import {
  openTestApiServer,
  type TestApiServer,
  type TestApiServerOptions,
} from '#test/http/test-api-server.ts';

export const openServerPair = async (context: TestContext, options: TestApiServerOptions = {}) => {
  const leader = await openTestApiServer(context, options);
  const follower = await openTestApiServer(context, options);
  for (const [server, name] of [
    [leader, 'leader'],
    [follower, 'follower'],
  ] as const)
    await write(server, `CREATE TABLE node(name); INSERT INTO node VALUES ('${name}')`);
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  // For the steps of a transaction that the follower holds.
  leader.backend.leaderApiServer = follower.apiServer.serveForwarded;
  return { leader, follower };
};

export const write = async (server: TestApiServer, sql: string): Promise<void> => {
  const body = JSON.stringify([sql]);
  const { text } = await server.send('POST', '/db/execute', { user: 'admin', body });
  assert.doesNotMatch(text, /error/);
};

/** Rows of about 500 bytes, numbered from 1. Without an end if `count` is -1. */
export const rowsSql = (count: number, number = 'x'): string =>
  `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ${count})
  SELECT ${number} AS n, printf('%.495c', '-') || 'é☃' AS text FROM c`;
