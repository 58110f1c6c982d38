// A writer process for tests to kill. It applies the logs it receives and reports each completion.
import { openWriter } from '#db/writer/open-writer.ts';
import { capturing, effects } from '../support.ts';
import { applyStops, type Stop } from './random-schedule.ts';
import type { VictimTask } from './victims.ts';

const applyTask = ({ directory, foreignKeys, captured, entries, stops }: VictimTask): void => {
  const changes = captured ? { changes: capturing } : {};
  let left: readonly Stop[] = stops;
  while (left.length > 0) {
    const writer = openWriter({ dataDirectory: directory, foreignKeys, ...changes, ...effects });
    const stopped = applyStops(writer, entries, left, () => undefined);
    left = stopped === undefined ? [] : left.slice(left.indexOf(stopped) + 1);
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
