// `<data>/admin.sock`: a Unix socket with mode 0600 in the private data directory. It carries the
// administrative operations that are not offered over the network.

import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { CodedError, toCodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { withSocketName } from '#base/io/platform.ts';
import { SocketPool } from '#base/io/socket-pool.ts';
import { Channel } from '#base/ipc/channel.ts';
import { adminFrameBytesMax, adminSocketName } from '#protocol/admin-rpc.ts';
import type { AuditLog } from '#security/audit/audit-log.ts';

/** Counted separately before and after a connection's first request. The oldest is evicted. */
const connectionsMax = 128;

/** The umask that yields mode 0600. */
const socketUmask = 0o177;

export interface AdminSocket {
  close(): Promise<void>;
}

/** Calls `serve` for each connection. */
export const openAdminSocket = async (
  dataDirectory: string,
  files: FileSystem,
  serve: (channel: Channel) => { readonly onClose: () => void },
): Promise<AdminSocket> => {
  const path = join(dataDirectory, adminSocketName);
  // Remove a stale socket. The data directory is locked, so no other node is listening.
  if (files.status(path) !== undefined) files.remove(path);
  const unusedSockets = new SocketPool(connectionsMax, (socket) => socket.destroy());
  const activeSockets = new SocketPool(connectionsMax, (socket) => socket.destroy());
  const server = createServer((socket) => {
    unusedSockets.admit(socket, 'local');
    const channel = new Channel(socket, {
      frameBytesMax: adminFrameBytesMax,
      isPortable: true,
      closesOnError: true,
      onBatchEnd: () => {
        if (unusedSockets.delete(socket)) activeSockets.admit(socket, 'local');
      },
      onClose: () => handler.onClose(),
    });
    const handler = serve(channel);
  });
  await listen(server, path);
  return {
    close: () =>
      new Promise((resolve) => {
        // Closing removes the socket by the name that it was bound to.
        withSocketName(path, () => server.close(() => resolve()));
        unusedSockets.destroyAll();
        activeSockets.destroyAll();
      }),
  };
};

const listen = (server: Server, path: string): Promise<void> =>
  new Promise((resolve, reject) => {
    server.once('error', (cause) => {
      reject(new CodedError('storage_failed', `cannot listen on ${path}`, { cause }));
    });
    // Binding happens within `listen`, so the socket never exists with a wider mode.
    const previousUmask = process.umask(socketUmask);
    withSocketName(path, (name) => server.listen(name, resolve));
    process.umask(previousUmask);
  });

/** Runs a command between two audit records. */
export type AuditedRunner = <Value>(action: string, work: () => Promise<Value>) => Promise<Value>;

/** @param refuseOnFailure reject commands that cannot be audited (`audit.onFailure: refuse`) */
export const createAuditedRunner =
  (audit: AuditLog, refuseOnFailure: boolean): AuditedRunner =>
  async (action, work) => {
    const fields = { by: 'socket', action };
    const isDurable = await new Promise<boolean>((resolve) => {
      audit.record([{ event: 'administration', ...fields }], resolve);
    });
    if (!isDurable && refuseOnFailure) throw auditFailed;
    try {
      const value = await work();
      audit.record([{ event: 'administered', ...fields }]);
      return value;
    } catch (error) {
      audit.record([{ event: 'administered', ...fields, code: toCodedError(error).code }]);
      throw error;
    }
  };

const auditFailed = new CodedError('audit_failed', 'the audit log cannot be written', {
  hint: 'Free space on its disk, or set audit.onFailure to alarm to allow unaudited commands.',
});
