// With Node's own server: what stops its parser is not part of its interface.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { test } from 'node:test';
import { pipelinedPerTurnMax } from '#http/front-limits.ts';
import { PipelinedLimit } from '#http/pipelined-limit.ts';

test('of a flood one request is served and the rest not parsed; fewer are served in order', async (t) => {
  const limit = new PipelinedLimit();
  const served: number[] = [];
  let parsed = 0;
  const server = createServer(({ socket, url = '' }, response) => {
    parsed += 1;
    limit.take(socket, () => response.end(String(served.push(Number(url.slice(1))))));
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const send = async (count: number): Promise<readonly number[]> => {
    const numbers = Array.from({ length: count }, (_, at) => at);
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
    const heads = numbers.map((at) => `GET /${at} HTTP/1.1\r\nHost: a\r\n`);
    socket.resume().write(`${heads.join('\r\n')}Connection: close\r\n\r\n`);
    await new Promise((resolve) => socket.on('error', resolve).on('close', resolve));
    return numbers;
  };
  await send(300);
  assert.deepEqual([parsed, served.splice(0)], [pipelinedPerTurnMax + 1, [0]]);
  assert.deepEqual(served, await send(pipelinedPerTurnMax));
});
