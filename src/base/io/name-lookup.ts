// Resolves host names like other programs: with the hosts file, search domains and DNS.
import { promises as dns, type LookupAddress } from 'node:dns';

/** Resolves to every address of a host. Rejects with a system error. */
export type LookUp = (host: string) => Promise<LookupAddress[]>;

const pendingLookups = new Map<string, Promise<LookupAddress[]>>();

/**
 * A lookup holds a thread and cannot be cancelled. Callers therefore share it, or the retries for
 * one name that gets no answer would leave no thread for other names. The caller sets a deadline.
 */
export const lookUp: LookUp = (host) => {
  const lookup =
    pendingLookups.get(host) ??
    dns.lookup(host, { all: true, order: 'ipv4first' }).finally(() => pendingLookups.delete(host));
  pendingLookups.set(host, lookup);
  return lookup;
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
