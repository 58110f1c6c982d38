// Runs a replay in a child process, and shows its progress on standard error.

import type { FetchEvents, FetchService } from '#backup/restore/fetch-main.ts';
import { startFetchJob } from '#backup/restore/fetch-process.ts';
import { describeOtherEngines } from '#backup/restore/other-engines.ts';
import { ProgressReporter } from '#backup/restore/progress-reporter.ts';
import type { RestoredDatabase } from '#backup/restore/replay.ts';
import { unescaped } from '#base/command-line/escaped-output.ts';
import { formatTime } from '#base/io/time-text.ts';
import type { Remote } from '#base/ipc/channel.ts';
import { withTemporaryFile } from './verified-download.ts';

/** Returns to the start of the line, and clears it. */
const clearLine = '\r\u001b[K';

/** A terminal gets a bar, and a log gets a line every 30 seconds. */
const createProgressBar = () => {
  const { isTTY } = process.stderr;
  const clear = (): void => {
    if (isTTY) unescaped(process.stderr).write(clearLine);
  };
  const reporter = new ProgressReporter(isTTY ? 100 : 30_000, (line) => {
    clear();
    process.stderr.write(isTTY ? line : `${line}\n`);
  });
  const stop = (): void => {
    reporter[Symbol.dispose]();
    clear();
  };
  return { show: reporter.update, clear, stop };
};

/**
 * Runs `replay` with the job and an unused path, then `use` with its result. Both may use the file
 * at that path, which is removed afterwards.
 */
export const withReplay = <Result>(
  replay: (job: Remote<FetchService>, path: string) => Promise<Result>,
  use: (result: Result, path: string) => unknown,
  onVerified?: FetchEvents['verified'],
): Promise<void> =>
  withTemporaryFile(async (path) => {
    const bar = createProgressBar();
    const printLine = (line: string): void => {
      bar.clear();
      process.stderr.write(`${line}\n`);
    };
    const job = startFetchJob(
      {
        progress: bar.show,
        verified: (database) => {
          bar.clear();
          onVerified?.(database);
        },
        outdated: (reason) => {
          process.stderr.write(`warning: ${reason}\n`);
        },
        failed: printLine,
        waiting: printLine,
      },
      true,
    );
    let result: Result;
    try {
      result = await replay(job.calls, path);
    } finally {
      bar.stop();
      job.release();
      await job.exited;
    }
    await use(result, path);
  });

/** Where a replay has ended. */
export const describeRestored = (database: RestoredDatabase): string => {
  const { index, timeMs, rows, digest, otherEngines } = database;
  const time = timeMs === 0 ? 'no write yet' : `last write at ${formatTime(timeMs)}`;
  const warning =
    otherEngines.length === 0 ? '' : `\nwarning: ${describeOtherEngines(otherEngines)}`;
  return `entry ${index}, ${time}: ${rows} rows, content hash ${digest}${warning}`;
};
