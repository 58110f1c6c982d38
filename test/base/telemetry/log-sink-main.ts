// Logs numbered lines of 1 KiB, prints the state of the sink, logs a last line, and exits at once.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { exitNow } from '#base/ipc/lifecycle.ts';
import { LogSink } from '#base/telemetry/log-sink.ts';

const [count] = process.argv.slice(2);
const sink = new LogSink();
// As in a node, this makes a pipe or socket non-blocking.
process.stderr.on('error', () => undefined);
process.on('exit', () => sink.flushAtExit());
for (let line = 0; line < Number(count); line++) {
  sink.write(`${String(line).padEnd(1023)}\n`);
  await nextTurn();
}
process.stdout.write(JSON.stringify({ fault: sink.fault, dropped: sink.droppedLines }));
sink.write('last\n');
exitNow(7);
