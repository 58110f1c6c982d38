// Entry point of the log thread. The first message holds the options; the rest go to LogService.
import { parentPort } from 'node:worker_threads';
import { invariant } from '#base/invariant.ts';
import { systemClock } from '#base/io/clock.ts';
import { writeCodeCache } from '#base/io/code-cache.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { countBulk } from '#base/io/garbage-collector.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { systemTimers } from '#base/io/timers.ts';
import type { DurableLogOptions } from './durable-log.ts';
import { LogService } from './log-service.ts';
import type { ToLogThread } from './thread-message.ts';

invariant(parentPort !== null, 'the log thread is started as a worker');
const port = parentPort;
port.once('message', (options: DurableLogOptions) => {
  const service = new LogService(
    options,
    { files: systemFiles, random: cryptoRandom, clock: systemClock, timers: systemTimers },
    (message, transfer) => {
      if (message.kind === 'entries') countBulk(message.entries.byteLength);
      port.postMessage(message, transfer);
    },
  );
  writeCodeCache();
  port.on('message', (message: ToLogThread) => {
    service.receive(message);
    if (message.kind === 'batch') countBulk(message.payload.byteLength);
  });
});
