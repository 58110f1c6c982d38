// Resolves peer addresses.

import { isIP } from 'node:net';
import { CodedError } from '#base/errors.ts';
import { type HostPort, parseHostPort } from '#base/io/host-port.ts';
import { lookUp } from '#base/io/name-lookup.ts';
import { resolveTimeoutMs } from './limits.ts';

/** Every address of a host; empty when there is none. Never rejects. */
export const resolveHost = async (host: string): Promise<readonly string[]> => {
  if (isIP(host) !== 0) return [host];
  return new Promise((resolve) => {
    setTimeout(() => resolve([]), resolveTimeoutMs).unref();
    lookUp(host).then(
      (results) => resolve(results.map(({ address }) => address)),
      () => resolve([]),
    );
  });
};

/** Every address of `host:port`; empty if that is malformed or unknown. Never rejects. */
export const resolveHostPort = async (text: string): Promise<readonly HostPort[]> => {
  const address = parseHostPort(text);
  if (address === undefined) return [];
  return (await resolveHost(address.host)).map((host) => ({ host, port: address.port }));
};

/** The first IPv4 and IPv6 addresses of `host:port`. A network may carry only one family. */
export const resolveEachFamily = async (text: string): Promise<readonly HostPort[]> => {
  const addresses = await resolveHostPort(text);
  return [4, 6].flatMap((family) => addresses.find(({ host }) => isIP(host) === family) ?? []);
};

/** Why the address in `setting` cannot be listened on. `reason` is the system's error code. */
export const listenError = (setting: string, address: string, reason: string): CodedError =>
  reason === 'EADDRINUSE'
    ? new CodedError('address_in_use', `another program listens on ${address}`, {
        hint: `Stop it, or set ${setting} to a free port.`,
      })
    : new CodedError('config_invalid', `cannot listen on ${address}: ${reason}`, {
        hint: `${setting} must be an address of this machine and a port it may open.`,
      });
