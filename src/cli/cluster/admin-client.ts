// A client for the admin socket in the local node's data directory.

import { connect } from 'node:net';
import { join, relative } from 'node:path';
import { CodedError, type ErrorCode, errorDescriptions } from '#errors.ts';
import { systemErrorCode } from '#io/file-system.ts';
import { type AdminReply, adminFrameBytesMax, adminSocketName } from '#ipc/admin-rpc.ts';
import { Channel, type Method } from '#ipc/channel.ts';
import { resolveDataDirectory } from './node-directory.ts';

export interface AdminClient {
  readonly channel: Channel;
  /** Resolves when either side closes the connection. */
  readonly closed: Promise<void>;
  /** @throws CodedError the node's error, or `unreachable` if the connection is lost */
  request<Request, Value>(
    method: Method<Request, AdminReply<Value>>,
    request: Request,
  ): Promise<Value>;
  close(): void;
}

const notRunningError = (directory: string, cause: unknown): CodedError =>
  new CodedError('unreachable', `the node of ${directory} is not running`, {
    cause,
    hint: `Start it (stockade run --config ...), or name its directory with --data DIR.`,
  });

/**
 * @throws CodedError `unreachable` if the node is not running, `file_permissions` if another user
 *   owns it
 */
export const openAdminClient = (dataDirectory: string): Promise<AdminClient> =>
  new Promise((resolve, reject) => {
    const path = join(dataDirectory, adminSocketName);
    const relativePath = relative(process.cwd(), path);
    const socket = connect(relativePath.length < path.length ? relativePath : path);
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
      let onClosed: () => void = () => undefined;
      const closed = new Promise<void>((done) => {
        onClosed = done;
      });
      const channel = new Channel(socket, {
        frameBytesMax: adminFrameBytesMax,
        onClose: () => onClosed(),
      });
      resolve({
        channel,
        closed,
        request: (method, request) => send(channel, dataDirectory, method, request),
        close: () => channel.close(),
      });
    });
  });

const send = async <Request, Value>(
  channel: Channel,
  directory: string,
  method: Method<Request, AdminReply<Value>>,
  request: Request,
): Promise<Value> => {
  const reply = await channel.request(method, request).catch((error: unknown) => {
    throw notRunningError(directory, error);
  });
  if (reply.kind === 'done') return reply.value;
  throw new CodedError(isErrorCode(reply.code) ? reply.code : 'internal', reply.message, {
    ...(reply.hint === '' ? {} : { hint: reply.hint }),
  });
};

const isErrorCode = (code: string): code is ErrorCode => Object.hasOwn(errorDescriptions, code);

/**
 * Sends one request to the node of `--data`.
 *
 * @throws CodedError the node's error, or `unreachable`
 */
export const requestLocalNode = async <Request, Value>(
  data: string,
  method: Method<Request, AdminReply<Value>>,
  request: Request,
): Promise<Value> => {
  const client = await openAdminClient(resolveDataDirectory(data));
  try {
    return await client.request(method, request);
  } finally {
    client.close();
  }
};
