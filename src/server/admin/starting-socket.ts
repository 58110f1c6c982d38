// Answers on the admin socket while a node starts. That can take for ever, as when it waits for the
// other nodes, and commands would otherwise report that it is not running.

import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { NodeConfig } from '#config/config.ts';
import { openAdminSocket } from './admin-socket.ts';

export interface StartingSocket extends AsyncDisposable {
  /** What the node waits for, if that is known. */
  reason: string | undefined;
  /** May be called twice. */
  close(): Promise<void>;
}

/** Refuses every call with `unreachable`. The caller must hold the lock of the data directory. */
export const openStartingSocket = async (
  { name, data }: NodeConfig['node'],
  files: FileSystem,
): Promise<StartingSocket> => {
  const refusal = (): CodedError =>
    new CodedError(
      'unreachable',
      `${name} is running, but has not finished starting${starting.reason ? `: ${starting.reason}` : ''}`,
      { hint: 'If this lasts, its log says what it waits for.' },
    );
  const opening = openAdminSocket(data, files, (channel) => {
    channel.unservedError = refusal;
    return { onClose: () => undefined };
  });
  // The start reports this error later, if the real socket cannot be opened either.
  const socket = await opening.catch(() => undefined);
  const close = async (): Promise<void> => socket?.close();
  const starting: StartingSocket = { reason: undefined, close, [Symbol.asyncDispose]: close };
  return starting;
};
