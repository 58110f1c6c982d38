// What the Raft log and the audit log record about the sender of a request.
import assert from 'node:assert/strict';
import { Agent } from 'node:https';
import { test } from 'node:test';
import { idOfToken } from '#security/auth/credentials.ts';
import { queueDefaults } from '#test/config/support.ts';
import { newUser } from '#test/e2e/support/token-users.ts';
import { sendRequest } from '#test/harness/request.ts';
import { recordProposals, testUsers } from '#test/http/test-api-server.ts';
import { openServerPair } from '#test/service/server-pair.ts';

const app = newUser('app', { perms: ['query', 'execute', 'changes'], audit_reads: true });
const token = idOfToken(app.bearer.slice('Bearer '.length));
const authFile = JSON.stringify([...testUsers, app.entry]);

test('AUD-11 a queued batch has one credential and address, also if clients take turns', async (t) => {
  const queue = { ...queueDefaults, timeoutMs: 600_000, batch: 6 };
  const { leader, follower } = await openServerPair(t, { authFile, apiServer: { queue } });
  const commands = recordProposals(leader.backend);
  const credentials = [app.bearer, app.bearer, app.basic, app.bearer, app.bearer, app.bearer];
  for (const [at, authorization] of credentials.entries()) {
    const agent = new Agent({
      ca: follower.certificate.ca,
      localAddress: `127.0.0.${1 + (at % 2)}`,
    });
    await sendRequest(agent, follower.port, `/db/execute?queue${at === 5 ? '&wait' : ''}`, {
      headers: { authorization },
      body: JSON.stringify([['INSERT INTO node VALUES (?)', at]]),
    });
  }
  assert.deepEqual(
    commands.map(({ credentialId, clientAddress, statements }) => [
      credentialId,
      clientAddress,
      statements.map(({ positional }) => positional).join(),
    ]),
    [
      [token, '127.0.0.1', '0'],
      [token, '127.0.0.2', '1,3,5'],
      [undefined, '127.0.0.1', '2'],
      [token, '127.0.0.1', '4'],
    ],
  );
});

test('AUD-12 an audited read has no values, and padding does not hide its tables', async (t) => {
  const { leader, follower } = await openServerPair(t, { authFile, apiServer: { nowMs: () => 0 } });
  const post = (...statements: unknown[]) =>
    follower.send('POST', '/db/request', {
      headers: { authorization: app.bearer },
      body: JSON.stringify(statements),
    });
  const reads = () => leader.audited.filter(({ event }) => event === 'read');
  for (const value of ['secret', 'another secret'])
    await post([
      `SELECT "name" /* secret */ FROM node WHERE name IN (?, '${value}', x'ab', 7)`,
      value,
    ]);
  await post("INSERT INTO node VALUES ('secret')", 'DELETE FROM node RETURNING name');
  await post(`SELECT /*${' '.repeat(5000)}*/ * FROM node`);
  assert.deepEqual(
    reads().map(({ sql }) => sql),
    [
      'SELECT "name" FROM node WHERE name IN (?, ?, ?, ?)',
      'DELETE FROM node RETURNING name',
      'SELECT…',
    ],
  );
  for (const read of reads())
    assert.partialDeepStrictEqual(read, {
      user: 'app',
      token,
      address: '127.0.0.1',
      tables: 'node',
    });
  await post(...Array.from({ length: 101 }, (_, at) => `SELECT 1 AS c${at}`), 'SELECT * FROM node');
  assert.partialDeepStrictEqual(reads().at(-1), {
    tables: 'node',
    detail: 'the SQL of 2 statements was dropped',
  });
  await leader.apiServer.close(0);
  assert.equal(reads().at(-1)?.repeated, 1);
});
