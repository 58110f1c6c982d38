// Waits for the listen addresses to exist. At boot, DHCP, a VPN or IPv6's detection of duplicate
// addresses can finish after the node has started.
import { once } from 'node:events';
import { createServer } from 'node:net';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { systemErrorCode } from '#base/io/file-system.ts';
import { pollUntil } from '#base/io/timers.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { NodeConfig } from '#config/config.ts';

/** Long enough that the systemd unit never reaches its limit of starts, and so keeps trying. */
export const addressWaitMs = 75_000;
const pollMs = 250;

/** @throws CodedError `not_ready`, whose exit code lets a supervisor start the node again */
export const waitForListenAddresses = async (
  config: Readonly<Record<'peer' | 'http', Pick<NodeConfig['peer'], 'listen'>>>,
  clock: NodeEffects['clock'],
  log: Pick<Logger, 'warn'>,
): Promise<void> => {
  for (const section of ['peer', 'http'] as const) {
    const { host } = config[section].listen;
    if (await isAssigned(host)) continue;
    const problem = `${section}.listen is ${host}, which is not an address of this machine`;
    log.warn(`waiting up to ${addressWaitMs / 1000} s for the network: ${problem}`);
    if (await pollUntil(() => isAssigned(host), addressWaitMs, clock, pollMs)) continue;
    throw new CodedError('not_ready', problem, {
      hint: `Bring its interface up, or correct ${section}.listen.`,
    });
  }
};

const isAssigned = async (host: string): Promise<boolean> => {
  const probe = createServer((socket) => socket.destroy()).listen({ host, port: 0 });
  try {
    await once(probe, 'listening');
    return true;
  } catch (error) {
    // Waiting does not help with other errors. Opening the real port reports them.
    return !['EADDRNOTAVAIL', 'EAI_AGAIN'].includes(systemErrorCode(error) ?? '');
  } finally {
    probe.close();
  }
};
