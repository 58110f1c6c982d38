// Discovery through A, AAAA or SRV records.
import { singleFlight } from '#base/io/single-flight.ts';
import { startThread } from '#base/io/start-thread.ts';
import { withTimeout } from '#base/io/timers.ts';
import { ThreadClient } from '#base/ipc/thread.ts';
import type { Discovery } from './discovery.ts';
import type { DnsService, DnsSettings } from './dns-thread.ts';

/** Queries have shorter timeouts of their own. This one is for a thread that hangs. */
const lookupMsMax = 60_000;

const thread = new ThreadClient<DnsService>(() =>
  startThread(new URL('./dns-thread.ts', import.meta.url), { name: 'dns' }),
);

const discoveryBy = (method: keyof DnsService, settings: DnsSettings): Discovery => {
  const lookUp = singleFlight(() => thread.call((remote) => remote[method](settings)));
  return {
    targets: async () => {
      const targets = await withTimeout(lookUp(), lookupMsMax, undefined);
      if (targets === undefined) throw new Error(`the lookup of ${settings.name} timed out`);
      return targets;
    },
    claim: (proposal) => Promise.resolve(proposal),
    close: () => Promise.resolve(),
  };
};

/** Discovers one node per A or AAAA record. */
export const dnsDiscovery = (settings: DnsSettings): Discovery => discoveryBy('hosts', settings);

/** Discovers one node per SRV record. */
export const dnsSrvDiscovery = (settings: DnsSettings): Discovery =>
  discoveryBy('services', settings);
