// Starts the log thread and connects a LogClient to it.
import { CodedError } from '#base/errors.ts';
import { startThread } from '#base/io/start-thread.ts';
import type { DurableLog, DurableLogEvents, DurableLogOptions } from './durable-log.ts';
import { LogClient } from './log-client.ts';
import { deserializeError, type FromLogThread } from './thread-message.ts';

/**
 * Opens or creates a log in a dedicated thread.
 *
 * @throws CodedError `log_damaged`, `format_too_new`, `file_permissions`, `disk_full` or
 *   `storage_failed`
 */
export const openDurableLog = (
  options: DurableLogOptions,
  events: DurableLogEvents,
): Promise<DurableLog> =>
  new Promise((resolve, reject) => {
    const worker = startThread(new URL('./log-thread.ts', import.meta.url), { name: 'raft-log' });
    let client: LogClient | undefined;
    const fail = (error: Error): void => {
      if (client !== undefined) {
        client.fail(error);
        return;
      }
      void worker.terminate();
      reject(error);
    };
    worker.on('message', (message: FromLogThread) => {
      if (client !== undefined) {
        client.receive(message);
      } else if (message.kind === 'opened') {
        client = new LogClient(
          {
            post: (toThread, transfer) => worker.postMessage(toThread, transfer),
            terminate: () => worker.terminate(),
          },
          message,
          events,
        );
        resolve(client);
      } else if (message.kind === 'failed') {
        fail(deserializeError(message.error));
      }
    });
    worker.on('error', fail);
    worker.on('exit', () =>
      fail(new CodedError('storage_failed', 'The log thread exited unexpectedly.')),
    );
    worker.postMessage(options);
  });
