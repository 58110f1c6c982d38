// A minimal node for the test to kill. It starts a writer process, sends it the counted log in
// several frames, and reports the writer's process id.
import { createLogger } from '#base/telemetry/logger.ts';
import { WriterProcess } from '#db/workers/writer/writer-process.ts';
import { countedEntries } from './counted-log.ts';

const directory = process.argv[2] ?? '';
const frames = 8;
const entriesPerFrame = 50;

const writer = await WriterProcess.start(
  { directory, cluster: 'c', foreignKeys: false, changeBytes: 0, generation: undefined },
  createLogger('fatal', 'json', { node: 'n', part: 'writer' }),
  { onLost: () => undefined },
);
if (process.argv[3] === 'stop-writer') process.kill(writer.pid, 'SIGSTOP');
const first = writer.started.appliedIndex + 1;
for (let at = 0; at < frames; at++) {
  const from = first + at * entriesPerFrame;
  writer.notify.apply(countedEntries(from, from + entriesPerFrame - 1));
}
// Wait until the frames have been written to the pipe.
setImmediate(() => {
  setImmediate(() => process.stdout.write(`${JSON.stringify({ pid: writer.pid, first })}\n`));
});
