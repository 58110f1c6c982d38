// Where other nodes may be. Discovery yields addresses and never identities: who is at an address
// its certificate says, and whether it belongs here the founding or the cluster's record.
import { addressesOf, type HostPort, hostPortFrom } from '#transport/peer-address.ts';

/** One place to dial. Any of its addresses will do: they are of one host. */
export interface Place {
  /** As an operator knows it. */
  readonly text: string;
  readonly addresses: readonly HostPort[];
}

/** A source of places. */
export interface Discovery {
  /** All places that are known now, this node's own perhaps among them. @throws Error with why */
  places(): Promise<readonly Place[]>;
  /**
   * Writes down who founds the cluster, if nobody has; gives what stands there then. Where there is
   * no common memory, what was given.
   */
  claim(founding: string): Promise<string>;
  /** This node is not to be found any more. */
  close(): Promise<void>;
}

/** Most places that are looked at. */
export const placesMax = 64;

/** Places by their addresses alone. */
export const placesAt = (addresses: readonly HostPort[]): readonly Place[] =>
  addresses.slice(0, placesMax).map(({ host, port }) => ({
    text: host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`,
    addresses: [{ host, port }],
  }));

/** The places that configuration lists, as host:port. */
export const listedPlaces = (list: readonly string[]): Discovery => ({
  places: () => Promise.all(list.map(placeOf)),
  claim: (founding) => Promise.resolve(founding),
  close: () => Promise.resolve(),
});

/** A place by its host:port; without addresses when the host is not known. */
export const placeOf = async (text: string): Promise<Place> => {
  const place = hostPortFrom(text);
  const hosts = place === undefined ? [] : await addressesOf(place.host);
  return { text, addresses: hosts.map((host) => ({ host, port: place?.port ?? 0 })) };
};

// What a node writes into a store of keys: its address under its name, which goes when the node
// does, and once for all who founded the cluster. Others read addresses there and nothing else.

/** Who writes what. */
export interface Registration {
  /** Keys begin with it; no slash at its ends. */
  readonly prefix: string;
  readonly name: string;
  /** host:port of the peer port. */
  readonly address: string;
}

/** A node that has not said that it lives for so long is forgotten. */
export const registrationTtlSeconds = 15;

/** Where nodes say their addresses; ends in a slash. */
export const nodesPrefix = ({ prefix }: Pick<Registration, 'prefix'>): string => `${prefix}/nodes/`;
/** Where this one does. */
export const nodeKey = (registration: Registration): string =>
  `${nodesPrefix(registration)}${registration.name}`;
/** Where it stands who founded the cluster. */
export const foundingKey = ({ prefix }: Pick<Registration, 'prefix'>): string =>
  `${prefix}/founding`;

/** A value of an answer, by its path; undefined when it is not there. */
export const valueAt = (value: unknown, ...path: readonly (string | number)[]): unknown =>
  path.reduce<unknown>(
    (at, key) => (typeof at === 'object' && at !== null ? Reflect.get(at, key) : undefined),
    value,
  );

/** The elements of an answer's list; none when it is no list. */
export const listAt = (value: unknown, ...path: readonly (string | number)[]): unknown[] => {
  const list = valueAt(value, ...path);
  return Array.isArray(list) ? list : [];
};

/** Base64 text as it was stored; empty for anything else. */
export const fromBase64 = (value: unknown): string =>
  typeof value === 'string' ? Buffer.from(value, 'base64').toString('utf8') : '';

/** As etcd and Consul want it. */
export const toBase64 = (text: string): string => Buffer.from(text).toString('base64');
