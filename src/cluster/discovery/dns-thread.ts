// The thread that looks up A, AAAA and SRV records. Lookups are not cached. They use c-ares, which
// bypasses the hosts file, but blocks while it reads the system's configuration.

import { promises as dns } from 'node:dns';
import { isIP } from 'node:net';
import { toCodedError } from '#base/errors.ts';
import { serveThread } from '#base/ipc/thread.ts';
import { type Target, targetsAt, targetsMax } from './discovery.ts';

export interface DnsSettings {
  readonly name: string;
  /** The peer port for A and AAAA records. SRV records include a port. */
  readonly port: number;
  /** Name servers as ip or ip:port. Empty for the system's. */
  readonly servers: readonly string[];
  /** The IP version that the nodes listen on, or 0 for both. */
  readonly family: 0 | 4 | 6;
}

const tryTimeoutMs = 3000;
const triesPerQuery = 2;

/** A missing record is an empty result, not a failure. */
const isMissingRecord = (error: unknown): boolean =>
  error instanceof Error &&
  'code' in error &&
  (error.code === 'ENODATA' || error.code === 'ENOTFOUND');

const emptyIfMissing = async <DnsRecord>(
  request: Promise<DnsRecord[]>,
): Promise<readonly DnsRecord[]> => {
  try {
    return await request;
  } catch (error) {
    if (isMissingRecord(error)) return [];
    throw error;
  }
};

const createResolver = ({ servers }: DnsSettings): dns.Resolver => {
  const resolver = new dns.Resolver({ timeout: tryTimeoutMs, tries: triesPerQuery });
  if (servers.length > 0) resolver.setServers([...servers]);
  return resolver;
};

const resolveHosts = async (
  resolver: dns.Resolver,
  name: string,
  family: DnsSettings['family'],
): Promise<readonly string[]> => {
  if (isIP(name) !== 0) return [name];
  const [v4, v6] = await Promise.all([
    family === 6 ? [] : emptyIfMissing(resolver.resolve4(name)),
    family === 4 ? [] : emptyIfMissing(resolver.resolve6(name)),
  ]);
  return [...v4, ...v6].sort();
};

const service = {
  hosts: async (settings: DnsSettings): Promise<readonly Target[]> => {
    const hosts = await resolveHosts(createResolver(settings), settings.name, settings.family);
    return targetsAt(hosts.map((host) => ({ host, port: settings.port })));
  },

  services: async (settings: DnsSettings): Promise<readonly Target[]> => {
    const resolver = createResolver(settings);
    const records = await emptyIfMissing(resolver.resolveSrv(settings.name));
    return Promise.all(
      records.slice(0, targetsMax).map(async ({ name, port }): Promise<Target> => {
        const hosts = await resolveHosts(resolver, name, settings.family);
        return { text: `${name}:${port}`, addresses: hosts.map((host) => ({ host, port })) };
      }),
    );
  },
};

export type DnsService = typeof service;

serveThread(service, { errorOf: (error) => toCodedError(error, 'unreachable') });
