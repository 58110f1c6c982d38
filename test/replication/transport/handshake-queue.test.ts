// The queue in front of the peer port. Timers are stopped, so that no handshake budget is refilled.
import assert from 'node:assert/strict';
import { connect, type Socket } from 'node:net';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { nodePortSizes } from '#security/tls/handshake-queue.ts';
import { closeAll, frozenClock, openNode } from './nodes.ts';

test('DOS-06 PEER-06 a member connects while its own address has filled every stage and used up the handshake rate', {
  timeout: 120_000,
}, async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
  const [target, member] = [await openNode('n1', frozenClock), await openNode('n2', frozenClock)];
  const sockets: Socket[] = [];
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    return closeAll([target, member]);
  });
  const until = async (condition: () => boolean): Promise<void> => {
    while (!condition()) await nextTurn(undefined, { signal: t.signal });
  };
  const open = (count: number, bytes: string): void => {
    for (let index = 0; index < count; index++) {
      const socket = connect(target.transport.port, '127.0.0.1').on('error', () => undefined);
      socket.resume().write(bytes);
      sockets.push(socket);
    }
  };
  const { silent, waiting, authenticating } = nodePortSizes();
  open(authenticating + waiting + 5, '\x16\x03\x01');
  await until(() => target.refused.length >= 5);
  const silentOnes = sockets.length;
  open(silent + 5, '');
  await until(() => sockets.slice(silentOnes).filter(({ closed }) => closed).length === 5);
  assert.deepEqual([...new Set(target.refused)], ['too many unauthenticated connections']);
  member.transport.setPeers(new Map([[target.name, target.address]]));
  await until(() => member.links.length > 0);
  assert.deepEqual(member.links, ['n1 up: connected']);
});
