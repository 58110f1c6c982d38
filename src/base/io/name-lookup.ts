// Resolves host names like other programs: with the hosts file, search domains and DNS.
import { promises as dns, type LookupAddress } from 'node:dns';
import { withTimeout } from './timers.ts';

/** Resolves to every address of a host. Rejects with a system error. */
export type LookUp = (host: string) => Promise<LookupAddress[]>;

/** After this long, a lookup counts as late, and the name's last answer is used instead. */
const lateMs = 1000;
/** How many names are remembered. The oldest, such as those of former members, are dropped. */
const namesMax = 1024;

const pendingLookups = new Map<string, Promise<LookupAddress[]>>();
/** From the oldest answer to the newest. */
const lastAnswers = new Map<string, LookupAddress[]>();

/**
 * Asks the system each time, but returns the name's last answer if the lookup is late or fails, so
 * that the cluster survives an outage of the name servers (as in RFC 8767). An old address may
 * belong to another machine by now, so the caller must authenticate the peer. It must also set a
 * deadline, because the first lookup of a name has none.
 */
export const lookUp: LookUp = (host) => {
  const lookup = sharedLookup(host);
  const last = lastAnswers.get(host);
  if (last === undefined) return lookup;
  return withTimeout(lookup, lateMs, last).catch(() => last);
};

/**
 * A lookup holds a thread and cannot be cancelled. Callers therefore share it, or the retries for
 * one name that gets no answer would leave no thread for other names.
 */
const sharedLookup: LookUp = (host) => {
  const lookup =
    pendingLookups.get(host) ?? askAndRemember(host).finally(() => pendingLookups.delete(host));
  pendingLookups.set(host, lookup);
  return lookup;
};

const askAndRemember: LookUp = async (host) => {
  const addresses = await dns.lookup(host, { all: true, order: 'ipv4first' });
  lastAnswers.delete(host);
  lastAnswers.set(host, addresses);
  const [oldest = ''] = lastAnswers.keys();
  if (lastAnswers.size > namesMax) lastAnswers.delete(oldest);
  return addresses;
};

/** For the option `lookup` of a request. Node.js asks for all addresses, and tries them in turn. */
export const toLookupFunction =
  (resolve: LookUp) =>
  (
    host: string,
    _options: unknown,
    reply: (error: Error | null, all: LookupAddress[]) => void,
  ): void => {
    resolve(host).then(
      (addresses) => reply(null, addresses),
      (error: Error) => reply(error, []),
    );
  };
