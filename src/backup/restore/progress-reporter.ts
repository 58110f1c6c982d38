// Reports the progress of a restore at regular intervals. The process that restores is silent while
// SQLite checks a database, which takes longer than the download.
import type { RestoreProgress } from './replay.ts';

const barWidth = 30;

const units: Readonly<Record<RestoreProgress['phase'], string>> = {
  searching: 'segments',
  downloading: 'bytes',
  replaying: 'entries',
};

export class ProgressReporter {
  readonly #startMs = performance.now();
  readonly #timer: NodeJS.Timeout;
  #last: RestoreProgress | undefined;

  /** Calls `report` with one line of text at each interval, until it is disposed. */
  constructor(intervalMs: number, report: (line: string) => void) {
    this.#timer = setInterval(() => report(this.line), intervalMs);
  }

  readonly update = (step: RestoreProgress): void => {
    this.#last = step;
  };

  get line(): string {
    const seconds = Math.round((performance.now() - this.#startMs) / 1000);
    return `${describeStep(this.#last)}, ${seconds} s`;
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}

const describeStep = (step: RestoreProgress | undefined): string => {
  if (step === undefined) return 'reading the backup';
  const { phase, done, total } = step;
  if (done >= total) return 'verifying the database';
  const bar = '#'.repeat(Math.floor((done / total) * barWidth)).padEnd(barWidth);
  return `${phase} [${bar}] ${Math.floor((done / total) * 100)}% of ${total} ${units[phase]}`;
};
