// Validates where a new node will run: its network addresses and its directory.

import { isIP } from 'node:net';
import { CodedError } from '#base/errors.ts';
import { allAddresses } from '#base/io/addresses.ts';
import { type FileSystem, systemErrorCode } from '#base/io/file-system.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { formatAddress } from '#config/config.ts';
import {
  type Address,
  isWildcardAddress,
  nextPort,
  requireDistinctAddresses,
} from '#config/own-addresses.ts';

/** Addresses of one node, and the hosts its certificates name. */
export interface NodeAddresses {
  readonly host: string;
  readonly httpListen: Address;
  readonly peerListen: Address;
  /** The advertised host:port. */
  readonly httpAddress: string;
  readonly peerAddress: string;
  readonly peerHosts: readonly string[];
  readonly httpsHosts: readonly string[];
}

/** A host name may resolve to any local address, IPv6 or IPv4, so it listens on all of them. */
const listenHostOf = (host: string): string => {
  if (host === 'localhost') return '127.0.0.1';
  return isIP(host) === 0 ? allAddresses : host;
};

/**
 * Derives the listen and advertised addresses from `--advertise`.
 *
 * @throws CodedError `config_invalid` if the host is invalid or a wildcard, or if ports collide
 */
export const nodeAddresses = (host: string, httpPort: number, peerPort: number): NodeAddresses => {
  const addressOf = (port: number): string => formatAddress({ host, port });
  if (parseHostPort(addressOf(peerPort)) === undefined) {
    throw new CodedError(
      'config_invalid',
      `${JSON.stringify(host)} is not a host name or address`,
      {
        hint: 'Specify the host at which other nodes reach this machine, without a port: --advertise n1.lan',
      },
    );
  }
  if (isWildcardAddress(host)) {
    throw new CodedError(
      'config_invalid',
      `${host} is not an address that other nodes can connect to`,
      {
        hint: 'Specify the host at which other nodes reach this machine: --advertise n1.lan. With a host name, the node listens on all addresses.',
      },
    );
  }
  const listen = listenHostOf(host);
  const peer = { host: listen, port: peerPort };
  requireDistinctAddresses({ http: { host: listen, port: httpPort }, peer, join: nextPort(peer) });
  return {
    host,
    httpListen: { host: listen, port: httpPort },
    peerListen: peer,
    httpAddress: addressOf(httpPort),
    peerAddress: addressOf(peerPort),
    peerHosts: [host],
    httpsHosts: [...new Set([host, '127.0.0.1', 'localhost'])],
  };
};

/**
 * Lists a directory; a missing one counts as empty.
 *
 * @throws CodedError `file_permissions`, `already_exists`
 */
export const listDirectory = (root: string, files: FileSystem): readonly string[] => {
  const status = files.status(root);
  if (status === undefined) return [];
  if (status.kind !== 'directory') {
    throw new CodedError('already_exists', `${root} exists and is not a directory`, {
      hint: 'Choose another directory with --data DIR.',
    });
  }
  try {
    return files.list(root);
  } catch (cause) {
    if (systemErrorCode(cause) !== 'EACCES') throw cause;
    throw new CodedError('file_permissions', `${root} cannot be read by this user`, {
      hint: 'Choose a directory that you own with --data DIR.',
      cause,
    });
  }
};

/**
 * Call this before contacting the cluster: a stopped member needs a restart, not another join.
 *
 * @throws CodedError `already_exists` if the directory already holds a node
 */
export const requireNoNode = (root: string, files: FileSystem): void => {
  if (!listDirectory(root, files).includes('node.yaml')) return;
  throw new CodedError('already_exists', `a node is prepared in ${root} already`, {
    hint: `Start it with: stockade run --config ${nodeDirectory(root).config}; for another node choose another directory with --data DIR.`,
  });
};

/** @throws CodedError `already_exists` unless the directory is missing or empty */
export const requireFreeDirectory = (root: string, files: FileSystem): void => {
  requireNoNode(root, files);
  if (listDirectory(root, files).length === 0) return;
  throw new CodedError('already_exists', `${root} is not empty`, {
    hint: 'Choose an empty or a new directory with --data DIR.',
  });
};
