// Measures how long an API server keeps a client waiting, in CPU time of its event loop's thread.
// Unlike elapsed time, that does not grow when other programs take the machine. Linux only.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import type { Address } from './attacker.ts';

const sampleMs = 5;

const threadCpuMs = (pid: number): number =>
  Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'latin1'), 10) / 1e6;

/**
 * Sends requests that need no other process until `signal` aborts. Resolves with the most CPU time,
 * in milliseconds, that the API server used while one of them waited.
 */
export const longestStallMs = async (
  { port, ca, token }: Address,
  pid: number,
  signal: AbortSignal,
): Promise<number> => {
  const socket = connect({ host: '127.0.0.1', port, ca }).setNoDelay();
  const probe = `GET /v3 HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer ${token}\r\n\r\n`;
  let responses = 0;
  socket.on('data', () => {
    responses += 1;
  });
  socket.on('error', () => undefined);
  let longestMs = 0;
  try {
    await once(socket, 'secureConnect');
    while (!signal.aborted) {
      const before = responses;
      await new Promise((resolve) => socket.write(probe, resolve));
      const sentMs = threadCpuMs(pid);
      while (responses === before) {
        if (socket.destroyed) throw new Error("the second user's connection was closed");
        await sleep(sampleMs);
        const waitedMs = threadCpuMs(pid) - sentMs;
        // The sample counts only if no response had arrived: this process may have been the slow
        // one.
        await nextTurn();
        await nextTurn();
        if (responses === before) longestMs = Math.max(longestMs, waitedMs);
      }
    }
    return longestMs;
  } finally {
    socket.destroy();
  }
};
