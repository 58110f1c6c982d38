// Whose new connections begin at a pace, and whose never do.
import assert from 'node:assert/strict';
import { connect as connectPlain, Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import {
  fruitlessForgottenMs,
  fruitlessMax,
  othersServedMs,
  pacedEveryMs,
  servedRememberedMs,
} from '#http/front-limits.ts';
import { FruitlessSources } from '#http/fruitless-sources.ts';
import { handshakeTimeoutMs } from '#limits.ts';
import { openTestFront } from './test-front.ts';

const [flooder, honest] = ['192.0.2.1', '192.0.2.2'];
const ada = {};

const front = (t: TestContext) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const seen = { begun: 0, dropped: 0 };
  let [nowMs, port] = [0, 0];
  const sources = new FruitlessSources(
    () => nowMs,
    () => seen.dropped++,
  );
  const socketFrom = (address: string): Socket =>
    Object.defineProperties(new Socket(), {
      remoteAddress: { value: address },
      remotePort: { value: ++port },
    });
  const answer = (socket: Socket, status: number, principal: object | undefined): void =>
    sources.answered({
      message: { socket },
      address: socket.remoteAddress ?? '',
      status,
      principal,
    });
  /** Connections that are answered with `status` as soon as they are begun, and end. */
  const connect = (address: string, count: number, status: number, principal?: object): void => {
    for (let at = 0; at < count; at++) {
      const socket = socketFrom(address);
      sources.arrived(socket, () => {
        seen.begun += 1;
        answer(socket, status, principal);
        socket.emit('close');
      });
    }
  };
  const connected = socketFrom(honest);
  const serve = (): void => answer(connected, 200, ada);
  const pass = (ms: number, serving = true): void => {
    for (let passed = 0; passed < ms; passed += pacedEveryMs) {
      nowMs += pacedEveryMs;
      if (serving) serve();
      t.mock.timers.tick(pacedEveryMs);
    }
  };
  serve();
  return { seen, sources, connect, pass };
};

test('DOS-05 a source of fruitless connections goes on at a pace, and what waits too long is closed', (t) => {
  const { seen, sources, connect, pass } = front(t);
  connect(flooder, 100, 400, ada);
  assert.deepEqual([seen.begun, sources.paced], [fruitlessMax + 1, 1]);
  connect('192.0.2.3', 1, 400);
  assert.equal(seen.begun, fruitlessMax + 2, 'another source is not behind it');
  pass(handshakeTimeoutMs + pacedEveryMs);
  assert.equal(seen.begun, fruitlessMax + 2 + handshakeTimeoutMs / pacedEveryMs);
  assert.deepEqual([seen.begun + seen.dropped, sources.paced], [101, 0]);
});

test('successes, probes and what is the fault of the server never count', (t) => {
  const { seen, connect } = front(t);
  connect(flooder, 100, 200);
  connect(flooder, 100, 503);
  connect(flooder, 100, 429, ada);
  assert.equal(seen.begun, 300);
});

test('nobody waits when nobody else is served, nor behind the proxy that all come from', (t) => {
  const { seen, connect, pass } = front(t);
  connect(honest, 100, 401);
  assert.equal(seen.begun, 100);
  pass(othersServedMs, false);
  connect(flooder, 100, 401);
  assert.equal(seen.begun, 200);
});

test('a pool behind the address of a broken client is let in when the first of it have proved a name', (t) => {
  const { seen, connect, pass } = front(t);
  pass(othersServedMs, false);
  connect(flooder, 1000, 400);
  pass(pacedEveryMs);
  connect(flooder, 500, 200, ada);
  assert.equal(seen.begun, 1000);
  pass(2 * pacedEveryMs);
  assert.deepEqual(seen, { begun: 1500, dropped: 0 });
});

test('clients of one proxy among several do not wait behind a flood through it', (t) => {
  const { seen, connect, pass } = front(t);
  for (let round = 1; round <= 100; round++) {
    connect(flooder, 1, 200, ada);
    connect(flooder, 20, 400);
    assert.equal(seen.begun, 21 * round);
    pass(1000);
  }
  pass(servedRememberedMs);
  connect(flooder, 100, 400);
  assert.equal(seen.begun, 2100 + fruitlessMax + 1);
});

test('what a source has done is forgotten with time, however much it was', (t) => {
  const { seen, connect, pass } = front(t);
  pass(othersServedMs, false);
  connect(flooder, 1000, 400);
  pass(2 * fruitlessMax * fruitlessForgottenMs);
  connect(flooder, fruitlessMax, 400);
  assert.equal(seen.begun, 1000 + fruitlessMax);
});

test('DOS-05 a front lets broken handshakes of one address wait while it serves another', async (t) => {
  const { front: served, port, send } = await openTestFront(t);
  const isPaced = (): boolean =>
    served.samples().some(({ name, value }) => name === 'stockade_http_sources_paced' && value > 0);
  for (let count = 0; count < 50 * fruitlessMax && !isPaced(); count++) {
    const socket = connectPlain({ port, host: '127.0.0.1', localAddress: '127.0.0.2' });
    t.after(() => socket.destroy());
    socket.on('error', () => undefined).end(Buffer.from('1603010001ff', 'hex'));
    socket.resume();
    assert.equal((await send('GET', '/whoami', { user: 'admin' })).status, 200);
  }
  assert.ok(isPaced());
});
