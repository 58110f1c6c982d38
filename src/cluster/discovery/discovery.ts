// The discovery interface, static discovery, and the key layout shared by Consul and etcd.
// Discovery supplies only addresses. Identity comes from certificates, and membership from the
// cluster record.
import type { HostPort } from '#base/io/host-port.ts';
import { resolveHostPort } from '#replication/transport/peer-address.ts';

/** A discovered host and port, with its resolved addresses. Any of them may be used. */
export interface Target {
  /** host:port before resolution, for messages. */
  readonly text: string;
  readonly addresses: readonly HostPort[];
}

export interface Discovery {
  /**
   * Returns the current targets, possibly including this node.
   * @throws Error if the lookup fails
   */
  targets(): Promise<readonly Target[]>;
  /**
   * Sets the bootstrap key unless it exists, and returns its value. Providers without storage
   * return the argument.
   */
  claim(proposal: string): Promise<string>;
  /** Deregisters this node. */
  close(): Promise<void>;
}

/** Further results of a lookup are ignored. */
export const targetsMax = 64;

/** One target for each resolved address. */
export const targetsAt = (addresses: readonly HostPort[]): readonly Target[] =>
  addresses.slice(0, targetsMax).map(({ host, port }) => ({
    text: host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`,
    addresses: [{ host, port }],
  }));

/** Static discovery from a list of host:port. */
export const staticDiscovery = (list: readonly string[]): Discovery => ({
  targets: () => Promise.all(list.map(resolveTarget)),
  claim: (proposal) => Promise.resolve(proposal),
  close: () => Promise.resolve(),
});

/** Resolves host:port. An unknown host yields no addresses. */
export const resolveTarget = async (text: string): Promise<Target> => ({
  text,
  addresses: await resolveHostPort(text),
});

/** A node's entry in Consul or etcd. */
export interface Registration {
  /** The key prefix, without leading or trailing slash. */
  readonly prefix: string;
  readonly name: string;
  /** host:port of the peer port. */
  readonly address: string;
}

/** A registration expires unless it is renewed within this time. */
export const registrationTtlSeconds = 15;

/** The prefix of all address keys, with a trailing slash. */
export const nodesPrefix = ({ prefix }: Pick<Registration, 'prefix'>): string => `${prefix}/nodes/`;
/** The key of this node's address. */
export const nodeKey = (registration: Registration): string =>
  `${nodesPrefix(registration)}${registration.name}`;
/** The key that records the initial members. It is written once. */
export const bootstrapKey = ({ prefix }: Pick<Registration, 'prefix'>): string =>
  `${prefix}/bootstrap`;

/** The value at a path in parsed JSON, or undefined. */
export const valueAt = (value: unknown, ...path: readonly (string | number)[]): unknown =>
  path.reduce<unknown>(
    (parent, key) =>
      typeof parent === 'object' && parent !== null ? Reflect.get(parent, key) : undefined,
    value,
  );

/** The array at a path in parsed JSON, or an empty array. */
export const listAt = (value: unknown, ...path: readonly (string | number)[]): unknown[] => {
  const list = valueAt(value, ...path);
  return Array.isArray(list) ? list : [];
};

/** Decodes base64. Returns '' if the value is not a string. */
export const fromBase64 = (value: unknown): string =>
  typeof value === 'string' ? Buffer.from(value, 'base64').toString('utf8') : '';

export const toBase64 = (text: string): string => Buffer.from(text).toString('base64');
