// Where a node listens and what others are told, from the one host that the operator names.

import { isIP } from 'node:net';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { type Address, addressText } from '#config/config.ts';
import { isWildcardAddress, nextPort, requireDistinctAddresses } from '#config/own-addresses.ts';
import { CodedError } from '#errors.ts';
import { type FileSystem, systemErrorCode } from '#io/file-system.ts';
import { hostPortFrom } from '#transport/peer-address.ts';

/** Addresses of one node, and the hosts its certificates name. */
export interface Places {
  readonly host: string;
  readonly httpListen: Address;
  readonly peerListen: Address;
  /** host:port that others are told. */
  readonly httpAddress: string;
  readonly peerAddress: string;
  readonly peerHosts: readonly string[];
  readonly httpsHosts: readonly string[];
}

/** All addresses of the machine: a name may stand for any of them. */
const everywhere = '0.0.0.0';

/** An address is listened on by itself; for a name all of the machine's addresses are. */
const listenHostOf = (host: string): string => {
  if (host === 'localhost') return '127.0.0.1';
  return isIP(host) === 0 ? everywhere : host;
};

/** @throws CodedError `config_invalid` when the host is none, has a port or is nobody's to dial, or
 * when ports of the node are the same */
export const placesOf = (host: string, httpPort: number, peerPort: number): Places => {
  const addressOf = (port: number): string => addressText({ host, port });
  if (hostPortFrom(addressOf(peerPort)) === undefined) {
    throw new CodedError('config_invalid', `${JSON.stringify(host)} is no host name or address`, {
      hint: 'Name the host that others reach this machine by, without a port: --advertise n1.lan',
    });
  }
  if (isWildcardAddress(host)) {
    throw new CodedError('config_invalid', `${host} is no address that others can dial`, {
      hint: 'Name the host that others reach this machine by: --advertise n1.lan. A node whose host is a name listens on all addresses.',
    });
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

// Whether a directory may be made or filled: only when there is nothing in it.

/**
 * Names in a directory; none when there is no such directory. @throws CodedError `file_permissions`
 */
export const namesIn = (root: string, files: FileSystem): readonly string[] => {
  const status = files.status(root);
  if (status === undefined) return [];
  if (status.kind !== 'directory') {
    throw new CodedError('already_exists', `${root} is there and is not a directory`, {
      hint: 'Choose another directory with --data DIR.',
    });
  }
  try {
    return files.list(root);
  } catch (cause) {
    if (systemErrorCode(cause) !== 'EACCES') throw cause;
    throw new CodedError('file_permissions', `${root} cannot be read by this user`, {
      hint: 'Choose a directory of yours with --data DIR.',
      cause,
    });
  }
};

/**
 * Asked before anybody else is: the directory of a node that stopped needs a start, no invitation.
 *
 * @throws CodedError `already_exists` when the directory is a node's
 */
export const requireNoNode = (root: string, files: FileSystem): void => {
  if (!namesIn(root, files).includes('node.yaml')) return;
  throw new CodedError('already_exists', `a node is prepared in ${root} already`, {
    hint: `Start it with: stockade run --config ${nodeDirectory(root).config}; for another node choose another directory with --data DIR.`,
  });
};

/** @throws CodedError `already_exists` unless the directory is free */
export const requireFreeDirectory = (root: string, files: FileSystem): void => {
  requireNoNode(root, files);
  if (namesIn(root, files).length === 0) return;
  throw new CodedError('already_exists', `${root} is not empty`, {
    hint: 'Choose an empty or a new directory with --data DIR.',
  });
};
