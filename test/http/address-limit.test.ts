// Connections of one address: a flood of nobodies is cut off, who has proved a name is not counted.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import { basic, openTestFront, type TestFront, testPassword, testUsers } from './test-front.ts';

const open = async (t: TestContext, { port, certificate }: TestFront): Promise<TLSSocket> => {
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
  t.after(() => socket.destroy());
  socket.on('error', () => undefined);
  await new Promise<void>((resolve) => {
    socket.once('secureConnect', () => resolve());
    socket.once('close', () => resolve());
  });
  return socket;
};

/** Sends a request and waits for the beginning of its answer. */
const ask = async (socket: TLSSocket, headers: string, path = '/whoami'): Promise<string> => {
  socket.write(`GET ${path} HTTP/1.1\r\nHost: a\r\n${headers}\r\n`);
  const [chunk] = (await once(socket, 'data')) as [Buffer];
  return chunk.toString().slice(0, 12);
};

const proof = `Authorization: ${basic('admin', testPassword)}\r\n`;

test('DOS-05 beyond its share an address gets no connection until it proves a name or gives one up', async (t) => {
  // The clock stands still: no connection is closed because nothing came on it.
  const front = await openTestFront(t, { front: { unprovedPerAddressMax: 3, nowMs: () => 0 } });
  const nobodies = [await open(t, front), await open(t, front), await open(t, front)];
  const refused = await open(t, front);
  assert.equal(refused.destroyed, true);
  const [first, second] = nobodies;
  assert.ok(first !== undefined && second !== undefined);
  // A wrong name proves nothing.
  assert.equal(await ask(first, ''), 'HTTP/1.1 401');
  assert.equal((await open(t, front)).destroyed, true);
  assert.equal(await ask(first, proof), 'HTTP/1.1 200');
  const inItsPlace = await open(t, front);
  assert.equal(inItsPlace.destroyed, false);
  assert.equal((await open(t, front)).destroyed, true);
  // The one that proved a name gives nothing back a second time when it ends.
  first.destroy();
  await once(first, 'close');
  second.destroy();
  await once(second, 'close');
  for (let wanted = true; wanted; ) {
    wanted = (await open(t, front)).destroyed;
  }
  assert.equal((await open(t, front)).destroyed, true);
});

test('DOS-05 when all places are taken the oldest nobody gives way, and never a user', async (t) => {
  const front = await openTestFront(t, { front: { connectionsMax: 3, nowMs: () => 0 } });
  const [user, older, newer] = [await open(t, front), await open(t, front), await open(t, front)];
  assert.equal(await ask(user, proof), 'HTTP/1.1 200');
  assert.equal(await ask(older, ''), 'HTTP/1.1 401');
  const closed = new Promise((resolve) => older.once('close', resolve));
  assert.equal(await ask(await open(t, front), proof), 'HTTP/1.1 200');
  await closed;
  assert.equal(await ask(newer, proof), 'HTTP/1.1 200');
  assert.equal((await open(t, front)).destroyed, true);
  assert.equal(await ask(user, proof), 'HTTP/1.1 200');
});

test('DOS-05 a user who holds all connections keeps nobody out, and takes no place back', async (t) => {
  const front = await openTestFront(t, {
    front: { connectionsMax: 8, unprovedPerAddressMax: 1, nowMs: () => 0 },
  });
  const openAs = async (headers: string): Promise<TLSSocket> => {
    const socket = await open(t, front);
    assert.equal(await ask(socket, headers), 'HTTP/1.1 200');
    return socket;
  };
  const held: TLSSocket[] = [];
  for (let count = 0; count < 8; count += 1) held.push(await openAs(proof));
  const otherProof = `Authorization: ${basic('nothing', testPassword)}\r\n`;
  const others = [await openAs(otherProof), await openAs(otherProof)];
  for (let count = 0; count < 8; count += 1) held.push(await openAs(proof));
  for (const other of others) assert.equal(await ask(other, otherProof), 'HTTP/1.1 200');
  assert.equal(held.filter(({ destroyed }) => !destroyed).length, 6);
  const displaced = front.front.samples().find(({ labels }) => labels['reason'] === 'displaced');
  assert.equal(displaced?.value, 10);
});

test('DOS-05 to ask what `*` may ask proves nothing', async (t) => {
  const front = await openTestFront(t, {
    authFile: JSON.stringify([...testUsers, { username: '*', perms: ['ready'] }]),
    front: { unprovedPerAddressMax: 1, nowMs: () => 0 },
  });
  const stranger = await open(t, front);
  assert.equal(await ask(stranger, '', '/readyz'), 'HTTP/1.1 200');
  assert.equal((await open(t, front)).destroyed, true);
  assert.equal(await ask(stranger, proof), 'HTTP/1.1 200');
  assert.equal((await open(t, front)).destroyed, false);
});
