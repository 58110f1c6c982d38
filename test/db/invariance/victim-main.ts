// A writer process for tests to kill. It applies the logs it receives and reports each completion.
import { openWriter } from '#db/writer/open-writer.ts';
import { captureSettings, effects, ManualClock } from '../support.ts';
import { applyBatches, type ScheduledBatch } from './random-schedule.ts';
import type { VictimTask } from './victims.ts';

const applyTask = ({ directory, foreignKeys, captured, entries, batches }: VictimTask): void => {
  const changes = captured ? { changes: captureSettings } : {};
  let remaining: readonly ScheduledBatch[] = batches;
  while (remaining.length > 0) {
    const writer = openWriter({
      dataDirectory: directory,
      foreignKeys,
      ...changes,
      ...effects,
      clock: new ManualClock(),
    });
    const restartAfter = applyBatches(writer, entries, remaining, () => undefined);
    remaining =
      restartAfter === undefined ? [] : remaining.slice(remaining.indexOf(restartAfter) + 1);
    writer.close();
  }
};

process.on('message', (task: VictimTask) => {
  try {
    applyTask(task);
    process.send?.('done');
  } catch (error) {
    process.send?.(error instanceof Error ? (error.stack ?? error.message) : String(error));
  }
});
process.on('disconnect', () => process.exit(0));
