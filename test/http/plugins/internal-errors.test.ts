// An internal error fails only its own request.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InvariantError } from '#base/invariant.ts';
import type { LocalBackend } from '#test/http/local-backend.ts';
import { jsonOf, openTestApiServer } from '#test/http/test-api-server.ts';

const user = 'admin';
const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };

/** An invalid backend reply, which makes its handler throw. */
const broken = JSON.parse('null') as never;

type Method = 'propose' | 'read' | 'authorize' | 'readIndex' | 'forward' | 'whenApplied';

const breakMethod = (backend: LocalBackend, method: Method): (() => void) => {
  const original = backend[method];
  Object.assign(backend, { [method]: () => Promise.resolve(broken) });
  return () => Object.assign(backend, { [method]: original });
};

test('a step that throws is a 500 for its own request, is logged, and the API server continues', async (context) => {
  const { send, backend, faults } = await openTestApiServer(context);
  const read = '/db/query?q=SELECT+1';
  for (const [method, path, body, applied] of [
    ['read', read, undefined, undefined],
    ['authorize', '/db/query?q=SELECT+1+AS+fresh', undefined, undefined],
    ['authorize', '/db/sql?q=SELECT+1', undefined, undefined],
    ['readIndex', `${read}&level=strong`, undefined, undefined],
    ['propose', '/db/execute', '["CREATE TABLE IF NOT EXISTS t(a)"]', 'unknown'],
    ['propose', '/db/execute?queue&wait', '["CREATE TABLE IF NOT EXISTS t(a)"]', 'unknown'],
    ['forward', '/db/execute', '["CREATE TABLE IF NOT EXISTS t(a)"]', 'unknown'],
  ] as const) {
    backend.viewOverrides = method === 'forward' ? { role: 'follower', leader } : {};
    const restore = breakMethod(backend, method);
    const verb = body === undefined ? 'GET' : 'POST';
    const response = await send(verb, path, body === undefined ? { user } : { user, body });
    restore();
    assert.equal(response.status, 500, `${method} ${path}: ${response.text}`);
    const output = jsonOf(response) as Record<string, string | undefined>;
    assert.deepEqual(
      [output['code'], output['applied']],
      ['internal', applied],
      `${method} ${path}`,
    );
    assert.ok(faults.splice(0).length === 1, `${method} ${path}`);
    backend.viewOverrides = {};
    assert.equal((await send('GET', read, { user })).status, 200);
  }
});

test('an exception during authentication is a 500 for that request only', async (context) => {
  const { send, auth, faults } = await openTestApiServer(context);
  const path = '/db/query?q=SELECT+1';
  const fail = (): never => {
    throw new Error('injected error');
  };
  Object.assign(auth, { authenticateCached: fail });
  const response = await send('GET', path, { user });
  Reflect.deleteProperty(auth, 'authenticateCached');
  assert.equal(response.status, 500);
  assert.equal(faults.splice(0).length, 1);
  assert.equal((await send('GET', path, { user })).status, 200);
});

test('a broken invariant is not caught: the process must stop', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const uncaught: unknown[] = [];
  process.setUncaughtExceptionCaptureCallback((error) => uncaught.push(error));
  context.after(() => process.setUncaughtExceptionCaptureCallback(null));
  const error = new InvariantError('broken invariant: the test says so');
  backend.read = () => Promise.reject(error);
  await send('GET', '/db/query?q=SELECT+1', { user });
  assert.deepEqual(uncaught, [error]);
});
