// The data routes over real HTTPS and SQLite.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const json = { 'Content-Type': 'application/json' };

test("write and read responses have rqlite's keys in rqlite's order", async (context) => {
  const { send } = await openTestApiServer(context);
  const user = 'admin';
  const write = await send('POST', '/db/execute', {
    user,
    headers: json,
    body: '["CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)", ["INSERT INTO t(name) VALUES(?)", "ada"]]',
  });
  assert.equal(write.text, '{"results":[{},{"last_insert_id":1,"rows_affected":1}]}');
  assert.equal(write.headers['content-type'], 'application/json; charset=utf-8');
  assert.equal(write.headers['x-rqlite-served-by'], '127.0.0.1:4001');
  const read = await send('GET', '/db/query?q=SELECT%20*%20FROM%20t', { user });
  assert.equal(
    read.text,
    '{"results":[{"columns":["id","name"],"types":["integer","text"],"values":[[1,"ada"]]}]}',
  );
  const mixed = await send('POST', '/db/request?associative', {
    user,
    body: '[["INSERT INTO t(name) VALUES(?)","bob"],["SELECT * FROM t WHERE id=2"],["SELECT * FROM nope"]]',
  });
  assert.equal(
    mixed.text,
    '{"results":[{"last_insert_id":2,"rows_affected":1,"rows":null},{"types":{"id":"integer","name":"text"},"rows":[{"id":2,"name":"bob"}]},{"error":"no such table: nope"}]}',
  );
});

test('requests without valid credentials reach neither database nor route', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  for (const options of [{}, { user: 'admin', password: 'wrong' }, { user: 'nobody' }]) {
    const response = await send('POST', '/db/execute', {
      ...options,
      body: '["CREATE TABLE t(a)"]',
    });
    assert.equal(response.status, 401);
    assert.equal(response.headers['www-authenticate'], 'Basic realm="rqlite"');
    assert.equal(response.headers['x-rqlite-version'], undefined);
  }
  assert.deepEqual(backend.calls, {
    propose: 0,
    transact: 0,
    authorize: 0,
    read: 0,
    readMore: 0,
    forward: 0,
    readIndex: 0,
  });
});

test('/db/sql returns statements unchanged, runs none, and reports invalid ones', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const sql = async (body: string, query = ''): Promise<string> =>
    (await send('POST', `/db/sql${query}`, { user: 'only-query', body })).text;
  assert.equal(
    await sql('["select  random() from t -- <x>",["INSERT INTO t VALUES(?)",1]]'),
    '{"results":[{"original":"select  random() from t -- \\u003cx\\u003e","rewritten":"select  random() from t -- \\u003cx\\u003e"},{"original":"INSERT INTO t VALUES(?)","rewritten":"INSERT INTO t VALUES(?)"}]}',
  );
  assert.equal(
    await sql('["nonsense"]'),
    '{"results":[{"original":"nonsense","error":"near \\"nonsense\\": syntax error"}]}',
  );
  assert.match(
    await sql('["ATTACH \'x\' AS y"]'),
    /"original":"ATTACH 'x' AS y","error":"[^"]+"\}\]/,
  );
  assert.match(await sql('["SELECT 1"]', '?timings'), /^\{"results":\[.*\],"time":[\d.e-]+\}$/);
  assert.deepEqual(backend.calls, { ...backend.calls, propose: 0, read: 0 });
});

test('GET /db/sql takes its statement from q, and without one is 400', async (context) => {
  const { send } = await openTestApiServer(context);
  const response = await send('GET', '/db/sql?q=SELECT+1', { user: 'admin' });
  assert.equal(response.text, '{"results":[{"original":"SELECT 1","rewritten":"SELECT 1"}]}');
  assert.equal(response.headers['x-rqlite-served-by'], undefined);
  const none = await send('GET', '/db/sql', { user: 'admin' });
  assert.equal(none.status, 400);
  assert.match(none.text, /"error":"query not specified"/);
});

test('an impossibly short db_timeout fails immediately without running anything', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const user = 'admin';
  for (const path of ['/db/execute', '/db/query', '/db/request']) {
    const options = { user, body: '["CREATE TABLE t(a)"]' };
    const response = await send('POST', `${path}?db_timeout=1ns`, options);
    assert.equal(response.status, 200);
    assert.equal(response.text, '{"results":[],"error":"context deadline exceeded"}');
    assert.equal(response.headers['x-rqlite-served-by'], undefined);
  }
  assert.deepEqual(backend.calls, { ...backend.calls, propose: 0, authorize: 0, read: 0 });
  const none = await send('POST', '/db/execute?db_timeout=1ns', { user, body: '[""]' });
  assert.equal(none.text, '{"results":[]}');
});

test('linearizable_timeout limits the wait for apply, not the leadership check', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const deadlines: number[] = [];
  const readIndex = backend.readIndex;
  backend.readIndex = (kind, deadlineMs) => {
    deadlines.push(deadlineMs);
    return readIndex(kind, deadlineMs);
  };
  const path = '/db/query?q=SELECT+1&level=linearizable';
  for (const timeout of ['1ns', '5s']) {
    const response = await send('GET', `${path}&linearizable_timeout=${timeout}`, {
      user: 'admin',
    });
    assert.match(response.text, /"values":\[\[1\]\]/);
  }
  assert.deepEqual(deadlines, [1000, 5000]);
});

test('a chunked body reserves only its actual size', async (context) => {
  const { send, backend, apiServer } = await openTestApiServer(context, {
    // Keep the requests waiting until there is a leader.
    apiServer: { nowMs: () => 0 },
  });
  const options = {
    user: 'admin',
    headers: { 'Transfer-Encoding': 'chunked' },
    body: '["SELECT 1"]',
  };
  assert.equal((await send('POST', '/db/query', options)).status, 200);
  backend.viewOverrides = { role: 'follower', leader: undefined };
  const responses: Promise<number>[] = [];
  let responded = 0;
  while (responses.length < 6) {
    responses.push(
      send('POST', '/db/query', options).then(({ status }) => {
        responded += 1;
        return status;
      }),
    );
    while (apiServer.queries().length + responded < responses.length) {
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
  backend.viewOverrides = {};
  assert.deepEqual(new Set(await Promise.all(responses)), new Set([200]));
});
