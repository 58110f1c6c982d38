// What the kernel says about TCP keepalive. Linux only.
import { readFileSync } from 'node:fs';

const keepAliveTimer = '02';

/**
 * The seconds until the server's end of a connection on loopback sends a probe. Infinity if it
 * never will, or while it waits for an acknowledgment. See proc_net(5).
 */
export const secondsUntilProbe = (serverPort: number, clientPort: number): number => {
  const portOf = (address = ''): number => Number.parseInt(address.split(':')[1] ?? '', 16);
  const row = readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .map((line) => line.trim().split(/ +/))
    .find(([, local, remote]) => portOf(local) === serverPort && portOf(remote) === clientPort);
  const [timer, hundredths = ''] = row?.[5]?.split(':') ?? [];
  return timer === keepAliveTimer ? Number.parseInt(hundredths, 16) / 100 : Infinity;
};
