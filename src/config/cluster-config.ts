// Validates the settings for discovery, bootstrap and membership.

import { parseDurationMs } from '#duration.ts';
import { parseHostPort } from '#transport/peer-address.ts';
import { isWildcardAddress } from './own-addresses.ts';
import { configError } from './setting.ts';

export interface DiscoveryConfig {
  readonly mode: 'dns' | 'dns-srv' | 'consul' | 'etcd';
  /** A DNS name, or the prefix of keys. */
  readonly name: string;
  /** Path of a JSON file (mode 0600) with further options, if any. */
  readonly file: string | undefined;
}

export interface ClusterConfig {
  /** Addresses of other nodes, host:port. */
  readonly join: readonly string[];
  /** The number of initial members. 0 disables bootstrap. */
  readonly bootstrapExpect: number;
  readonly discovery: DiscoveryConfig | undefined;
  readonly leaveOnStop: boolean;
  /** Whether this node, as leader, accepts writes that read replicas forward. */
  readonly replicaWrites: boolean;
  /** How long a member may be unreachable before it is removed. Undefined means forever. */
  readonly reap: {
    readonly voterMs: number | undefined;
    readonly readReplicaMs: number | undefined;
  };
}

const isMode = (text: string): text is DiscoveryConfig['mode'] =>
  ['dns', 'dns-srv', 'consul', 'etcd'].includes(text);

/** Default key prefix in Consul and etcd. */
const defaultPrefix = 'stockade';

/** @throws CodedError `config_invalid` when settings contradict each other */
export const parseClusterConfig = (
  text: (key: string) => string,
  advertisedHost: string,
): ClusterConfig => {
  const join = parseAddressList('cluster.join', text('cluster.join'));
  const bootstrapExpect = Number(text('cluster.bootstrapExpect'));
  const discovery = parseDiscovery(text);
  if (join.length > 0 && discovery !== undefined) {
    throw configError('cluster.join and cluster.discovery.mode are both set', 'Set one of them.');
  }
  if (bootstrapExpect > 0 && join.length === 0 && discovery === undefined) {
    throw configError(
      'cluster.bootstrapExpect requires a way to find the other nodes',
      'Set cluster.join to their addresses, or cluster.discovery.mode.',
    );
  }
  if (bootstrapExpect > 0 && isWildcardAddress(advertisedHost)) {
    throw configError(
      `the others cannot reach this node at ${advertisedHost}`,
      'Set peer.advertise to a host that other nodes can reach.',
    );
  }
  return {
    join,
    bootstrapExpect,
    discovery,
    leaveOnStop: text('cluster.leaveOnStop') === 'true',
    replicaWrites: text('cluster.replicaWrites') === 'true',
    reap: {
      voterMs: parseDurationMs(text('cluster.reap.voter')),
      readReplicaMs: parseDurationMs(text('cluster.reap.readReplica')),
    },
  };
};

const parseAddressList = (key: string, text: string): readonly string[] => {
  const list = text === '' ? [] : text.split(',').map((address) => address.trim());
  const malformed = list.find((address) => parseHostPort(address) === undefined);
  if (malformed === undefined) return list;
  throw configError(
    `${key} contains the invalid value ${JSON.stringify(malformed)}`,
    'Use a comma-separated list of host:port.',
  );
};

const parseDiscovery = (text: (key: string) => string): DiscoveryConfig | undefined => {
  const mode = text('cluster.discovery.mode');
  if (!isMode(mode)) return undefined;
  const name = text('cluster.discovery.name');
  const file = text('cluster.discovery.config');
  const isKeyValueStore = mode === 'consul' || mode === 'etcd';
  if (isKeyValueStore && file === '') {
    throw configError(
      `cluster.discovery.mode is ${mode}, but cluster.discovery.config is not set`,
      `Set it to a file that contains the address of ${mode}.`,
    );
  }
  if (!isKeyValueStore && name === '') {
    throw configError(
      `cluster.discovery.mode is ${mode}, but cluster.discovery.name is not set`,
      'Set it to the DNS name to resolve.',
    );
  }
  if (isKeyValueStore && !/^[A-Za-z0-9._/-]*$/.test(name)) {
    throw configError(
      `cluster.discovery.name is ${JSON.stringify(name)}`,
      'Use letters, digits, dots, hyphens and slashes.',
    );
  }
  const prefix = name === '' ? defaultPrefix : name.replace(/^\/+|\/+$/g, '');
  return { mode, name: isKeyValueStore ? prefix : name, file: file === '' ? undefined : file };
};
