// GET /db/changes: content, resumption, permissions and termination.

import assert from 'node:assert/strict';
import { request as httpsRequest } from 'node:https';
import { type TestContext, test } from 'node:test';
import { cryptoRandom } from '#base/io/random.ts';
import { newToken } from '#security/auth/credentials.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  basic,
  openTestApiServer,
  type TestApiServer,
  testHash,
  testPassword,
  testUsers,
} from '#test/http/test-api-server.ts';

/** An open stream and what it has received. */
interface Stream {
  readonly status: () => number;
  readonly text: () => string;
  readonly isClosed: () => boolean;
  readonly close: () => void;
}

const open = (
  context: TestContext,
  apiServer: TestApiServer,
  path: string,
  { user = 'only-changes', headers = {} }: { user?: string; headers?: Record<string, string> } = {},
): Stream => {
  let status = 0;
  let text = '';
  let isClosed = false;
  const outgoing = httpsRequest(
    {
      host: '127.0.0.1',
      servername: 'localhost',
      port: apiServer.port,
      ca: apiServer.certificate.ca,
      path,
      headers: { Authorization: basic(user, testPassword), ...headers },
    },
    (incoming) => {
      status = incoming.statusCode ?? 0;
      incoming.setEncoding('utf8').on('data', (chunk: string) => {
        text += chunk;
      });
      incoming
        .on('error', () => undefined)
        .on('close', () => {
          isClosed = true;
        });
    },
  );
  outgoing.on('error', () => undefined).end();
  context.after(() => outgoing.destroy());
  return {
    status: () => status,
    text: () => text,
    isClosed: () => isClosed,
    close: () => outgoing.destroy(),
  };
};

const until = (condition: () => boolean): Promise<unknown> =>
  eventually(String(condition), () => Promise.resolve(condition()));

const events = (stream: Stream): readonly string[] =>
  [...stream.text().matchAll(/^data: (.*)$/gm)].map(([, data]) => data ?? '');

const write = async (apiServer: TestApiServer, ...statements: readonly string[]): Promise<void> => {
  const response = await apiServer.send('POST', '/db/execute', {
    user: 'admin',
    body: JSON.stringify(statements),
  });
  assert.equal(response.status, 200, response.text);
};

const openWithCapture = (context: TestContext, authFile?: string): Promise<TestApiServer> =>
  openTestApiServer(context, { captures: true, ...(authFile === undefined ? {} : { authFile }) });

test('a stream delivers earlier and later changes, and can be resumed', async (t) => {
  const apiServer = await openWithCapture(t);
  await write(
    apiServer,
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a)',
    'INSERT INTO t VALUES (1, 2)',
  );
  const stream = open(t, apiServer, '/db/changes?from=1');
  await until(() => events(stream).length === 1);
  await write(apiServer, 'UPDATE t SET a = 3');
  await until(() => events(stream).length === 2);
  const [first, second] = events(stream).map((text) => JSON.parse(text) as { index: number });
  assert.deepEqual(
    { ...second, commit_timestamp: 0 },
    {
      index: second?.index,
      history: 'local',
      commit_timestamp: 0,
      events: [
        {
          op: 'UPDATE',
          table: 't',
          new_row_id: 1,
          old_row_id: 1,
          before: { id: 1, a: 2 },
          after: { id: 1, a: 3 },
        },
      ],
    },
  );
  const lastEventId = { 'Last-Event-ID': String(first?.index) };
  const reopened = open(t, apiServer, '/db/changes?from=1', { headers: lastEventId });
  await until(() => events(reopened).length === 1);
  assert.deepEqual(events(reopened), events(stream).slice(1));
  const fresh = open(t, apiServer, '/db/changes');
  await until(() => fresh.text().startsWith(': changes after entry'));
  await write(apiServer, 'DELETE FROM t');
  await until(() => events(fresh).length === 1);
  assert.match(events(fresh)[0] ?? '', /"op":"DELETE"/);
});

test('AZ-01 a stream includes only the requested tables that its user may read', async (t) => {
  const tables = { read: ['open', 'other'], write: [] };
  const user = {
    username: 'narrow',
    password: testHash,
    perms: ['changes'],
    tables,
  };
  const apiServer = await openWithCapture(t, JSON.stringify([...testUsers, user]));
  await write(apiServer, 'CREATE TABLE open(a)', 'CREATE TABLE other(a)', 'CREATE TABLE secret(a)');
  const narrow = open(t, apiServer, '/db/changes?from=1', { user: 'narrow' });
  const filtered = open(t, apiServer, '/db/changes?from=1&tables=OTHER,%20secret', {
    user: 'narrow',
  });
  const all = open(t, apiServer, '/db/changes?from=1');
  await write(apiServer, 'INSERT INTO secret VALUES (1)', 'INSERT INTO open VALUES (2)');
  await write(apiServer, 'INSERT INTO secret VALUES (3)');
  await write(apiServer, 'INSERT INTO other VALUES (4)');
  await until(() => all.text().includes('"a":4'));
  await until(() => narrow.text().includes('"a":4') && filtered.text().includes('"a":4'));
  assert.deepEqual(
    all
      .text()
      .match(/"a":\d/g)
      ?.toSorted(),
    ['"a":1', '"a":2', '"a":3', '"a":4'],
  );
  assert.deepEqual(narrow.text().match(/"a":\d/g), ['"a":2', '"a":4']);
  assert.deepEqual(filtered.text().match(/"a":\d/g), ['"a":4']);
  assert.ok(!narrow.text().includes('secret'));
});

test('a stream is refused if capture is off or its start is no longer retained', async (t) => {
  const off = await openTestApiServer(t);
  const refused = await off.send('GET', '/db/changes', { user: 'only-changes' });
  assert.equal(refused.status, 404);
  assert.match(refused.text, /"code":"changes_off"/);
  const apiServer = await openWithCapture(t);
  for (const lastEventId of ['x', '-1', '1e3', '9'.repeat(16)]) {
    const headers = { 'Last-Event-ID': lastEventId };
    const response = await apiServer.send('GET', '/db/changes', { user: 'only-changes', headers });
    assert.equal(response.status, 400, lastEventId);
  }
});

test('a position in another history or beyond the log is gone, but not one that this node lags behind', async (t) => {
  const apiServer = await openWithCapture(t);
  const { backend } = apiServer;
  for (const query of ['from=1&history=other', 'from=100', 'from=100&history=local']) {
    const { text } = await apiServer.send('GET', `/db/changes?${query}`, { user: 'admin' });
    assert.match(text, /"code":"changes_gone"/);
  }
  backend.readIndex = async () => ({ kind: 'index', index: 99 });
  const stream = open(t, apiServer, '/db/changes?from=100&history=local');
  await until(() => stream.status() === 200);
  backend.changesHistory = async () => 'recovered';
  backend.viewOverrides = { term: 2 ** 32 };
  await until(stream.isClosed);
  assert.match(stream.text(), /"code":"changes_gone"/);
});

test('the ID alone resumes a stream, and gives a gap in another history', async (t) => {
  const apiServer = await openWithCapture(t);
  await write(apiServer, 'CREATE TABLE t(a)', 'INSERT INTO t VALUES (1)');
  await write(apiServer, 'INSERT INTO t VALUES (2)');
  const first = open(t, apiServer, '/db/changes?from=1');
  await until(() => events(first).length === 2);
  const [, id = ''] = /^id: (.*)\nevent:/m.exec(first.text()) ?? [];
  const resume = () => open(t, apiServer, '/db/changes', { headers: { 'Last-Event-ID': id } });
  const same = resume();
  await until(() => events(same).length === 1);
  assert.deepEqual(events(same), events(first).slice(1));

  apiServer.backend.changesHistory = async () => 'restored';
  const other = resume();
  await until(() => events(other).length === 1);
  assert.match(
    other.text(),
    /^:.*\nid: \d+-restored\nevent: changes\ndata: .*"GAP".*other_history/,
  );
  await write(apiServer, 'INSERT INTO t VALUES (3)');
  await until(() => events(other).length === 2);
  assert.match(events(other)[1] ?? '', /"a":3/);
});

test('a dropped table is a gap for those who follow it', async (t) => {
  const apiServer = await openWithCapture(t);
  await write(apiServer, 'CREATE TABLE t AS SELECT 1 AS a', 'CREATE TABLE kept(a)');
  await write(apiServer, 'DROP TABLE t');
  await write(apiServer, 'INSERT INTO kept VALUES (2)');
  const all = open(t, apiServer, '/db/changes?from=1');
  const narrow = open(t, apiServer, '/db/changes?from=1&tables=kept');
  await until(() => [all, narrow].every((stream) => stream.text().includes('"a":2')));
  assert.match(all.text(), /"op":"GAP","table":"t"/);
  assert.doesNotMatch(narrow.text(), /GAP/);
});

test('ID-02 a stream ends when its user is removed, and all end with the API server', async (t) => {
  const apiServer = await openWithCapture(t);
  const one = open(t, apiServer, '/db/changes');
  const other = open(t, apiServer, '/db/changes', { user: 'admin' });
  await until(() => one.status() === 200 && other.status() === 200);
  apiServer.writeAuthFile(
    JSON.stringify(testUsers.filter(({ username }) => username !== 'only-changes')),
  );
  apiServer.apiServer.revokeAccess(apiServer.auth.reload());
  await until(() => one.isClosed());
  assert.ok(!other.isClosed());
  await apiServer.apiServer.close(60_000);
  await until(() => other.isClosed());
  assert.match(other.text(), /event: error\ndata: .*"code":"shutting_down"/);
});

test('DOS-08 streams per user are limited, and closing one frees its slot', async (t) => {
  const apiServer = await openWithCapture(t);
  const streams = Array.from({ length: 16 }, () => open(t, apiServer, '/db/changes'));
  await until(() => streams.every((stream) => stream.status() === 200));
  const refused = await apiServer.send('GET', '/db/changes', { user: 'only-changes' });
  assert.equal(refused.status, 429);
  const other = open(t, apiServer, '/db/changes', { user: 'admin' });
  await until(() => other.status() === 200);
  for (const stream of streams) stream.close();
  await eventually('a stream slot is free', async () => {
    const reopened = open(t, apiServer, '/db/changes');
    await until(() => reopened.status() !== 0);
    if (reopened.status() === 200) return true;
    reopened.close();
    return false;
  });
});

test('DOS-43 a user gets its first stream however many the others have', async (t) => {
  const users = ['a', 'b', 'c', 'd'].map((username) => ({ ...testUsers[0], username }));
  const authFile = JSON.stringify([...testUsers, ...users]);
  const apiServer = await openTestApiServer(t, { captures: true, authFile });
  const streams = users.flatMap(({ username: user }) =>
    Array.from({ length: 16 }, () => open(t, apiServer, '/db/changes', { user })),
  );
  await until(() => streams.every((stream) => stream.status() === 200));
  for (const status of [200, 429]) {
    const stream = open(t, apiServer, '/db/changes');
    await until(() => stream.status() !== 0);
    assert.equal(stream.status(), status);
  }
});

for (const cause of ['its permissions are revoked', 'its token expires']) {
  test(`a stream ends when ${cause}`, async (t) => {
    const { id, token, digest } = newToken(cryptoRandom);
    const tokens = [{ id, sha256: digest, expires: '2099-01-01T00:00:00Z' }];
    const fileOf = (...perms: readonly string[]): string =>
      JSON.stringify([...testUsers, { username: 'eve', password: null, perms, tokens }]);
    let wallMs = 0;
    const apiServer = await openTestApiServer(t, {
      captures: true,
      authFile: fileOf('changes'),
      authWallMs: () => wallMs,
    });
    await write(apiServer, 'CREATE TABLE t(a)');
    const stream = open(t, apiServer, '/db/changes', {
      headers: { Authorization: `Bearer ${token}` },
    });
    await until(() => stream.text().startsWith(': changes after entry'));
    if (cause === 'its token expires') wallMs = Date.UTC(2100, 0);
    else {
      apiServer.writeAuthFile(fileOf('ready'));
      apiServer.apiServer.revokeAccess(apiServer.auth.reload());
    }
    await write(apiServer, 'INSERT INTO t VALUES (1)');
    await until(() => events(stream).length > 0);
    assert.match(events(stream)[0] ?? '', /"code":"unauthenticated"/);
    await until(stream.isClosed);
  });
}

test('a stream of an idle table sends keep-alives while others are busy, and ends with its client', async (t) => {
  let clockOffsetMs = 0;
  const apiServer = await openTestApiServer(t, {
    captures: true,
    apiServer: { nowMs: () => performance.now() + clockOffsetMs },
  });
  // As if other tables were written all the time.
  apiServer.backend.whenApplied = () => new Promise((resolve) => setTimeout(resolve, 5, true));
  const stream = open(t, apiServer, '/db/changes?tables=quiet');
  await until(() => stream.status() === 200 && stream.text() !== '');
  clockOffsetMs += 15_000;
  await until(() => stream.text().includes(': nothing new'));
  apiServer.backend.changes = () => new Promise(() => {});
  stream.close();
  const streams = () =>
    apiServer.apiServer.samples().find(({ name }) => name === 'stockade_change_streams');
  await until(() => streams()?.value === 0);
});
