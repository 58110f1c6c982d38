// A client for the admin socket in the local node's data directory.

import { Socket } from 'node:net';
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { systemErrorCode } from '#base/io/file-system.ts';
import { withSocketName } from '#base/io/platform.ts';
import { Channel, type Remote } from '#base/ipc/channel.ts';
import { adminFrameBytesMax, adminSocketName } from '#protocol/admin-rpc.ts';
import type { AdminService } from '#server/admin/admin-service.ts';
import { kindOf } from './node-directory.ts';

export interface AdminClient extends Disposable {
  readonly channel: Channel;
  /** Calls reject with the node's CodedError, or with `unreachable` if the connection is lost. */
  readonly node: Remote<AdminService>;
  close(): void;
}

const notRunningError = (directory: string, cause?: unknown): CodedError =>
  new CodedError('unreachable', `the node of ${directory} is not running`, {
    cause,
    hint:
      kindOf(directory) !== 'missing'
        ? 'Start it (stockade run, or stockade up), or name another with --data DIR or STOCKADE_DATA.'
        : 'That directory does not exist. Name a node with --data DIR or STOCKADE_DATA, or create one (stockade init, or stockade up).',
  });

/** Any failure is an `error` event of the socket. */
const connectTo = (path: string): Socket => {
  const socket = new Socket();
  try {
    return withSocketName(path, (name) => socket.connect(name));
  } catch (error) {
    return socket.destroy(error instanceof Error ? error : new Error(String(error)));
  }
};

/**
 * @throws CodedError `unreachable` if the node is not running, `file_permissions` if another user
 *   owns it
 */
export const openAdminClient = (dataDirectory: string): Promise<AdminClient> =>
  new Promise((resolve, reject) => {
    const path = join(dataDirectory, adminSocketName);
    const socket = connectTo(path);
    socket.once('error', (error) => {
      reject(
        systemErrorCode(error) === 'EACCES'
          ? new CodedError('file_permissions', `${path} belongs to another user`, {
              hint: 'Run this as the user who runs the node.',
            })
          : notRunningError(dataDirectory, error),
      );
    });
    socket.once('connect', () => {
      const channel = new Channel(socket, {
        frameBytesMax: adminFrameBytesMax,
        isPortable: true,
        closedError: () => notRunningError(dataDirectory),
        onClose: () => undefined,
      });
      const node = channel.remote<AdminService>();
      const close = (): void => channel.close();
      resolve({ channel, node, close, [Symbol.dispose]: close });
    });
  });

/**
 * Calls the node of a data directory over a connection of its own.
 *
 * @throws CodedError the node's error, or as {@link openAdminClient}
 */
export const withLocalNode = async <Value>(
  data: string,
  call: (node: Remote<AdminService>) => Promise<Value>,
): Promise<Value> => {
  using client = await openAdminClient(data);
  return await call(client.node);
};

/** Resolves to undefined if the call fails because the node is not running. */
export const unlessStopped = <Value>(call: Promise<Value>): Promise<Value | undefined> =>
  call.catch((error: unknown) => {
    if (error instanceof CodedError && error.code === 'unreachable') return undefined;
    throw error;
  });

/** Whether a node listens on the admin socket. @throws CodedError `file_permissions` */
export const isNodeRunning = async (dataDirectory: string): Promise<boolean> => {
  using client = await unlessStopped(openAdminClient(dataDirectory));
  return client !== undefined;
};

/** A frozen node accepts the connection, but never responds. */
const probeTimeoutMs = 5000;

/** A node answers calls only once its API servers listen. */
const hasNodeStarted = async (dataDirectory: string): Promise<boolean> => {
  using client = await unlessStopped(openAdminClient(dataDirectory));
  if (client === undefined) return false;
  using _timeout = setTimeout(() => client.close(), probeTimeoutMs);
  return (await unlessStopped(client.node.status())) !== undefined;
};

/**
 * The node that stands for a cluster on this machine: the first that has finished starting, or else
 * the first that runs, which can say what it waits for. `up` restarts a killed node at once, so
 * asking any node that runs would make one failure look like an outage.
 *
 * @returns undefined if there are several nodes, and none runs
 * @throws CodedError `file_permissions`
 */
export const chooseLocalNode = async <Node extends { readonly data: string }>(
  nodes: readonly Node[],
): Promise<Node | undefined> => {
  if (nodes.length === 1) return nodes[0];
  for (const isSuitable of [hasNodeStarted, isNodeRunning]) {
    for (const node of nodes) if (await isSuitable(node.data)) return node;
  }
  return undefined;
};
