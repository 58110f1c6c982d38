// Passes a child's standard output and error to its parent's log. A hijacked child must not be able
// to forge a line of another process, or to fill the disk.
import type { Readable } from 'node:stream';
import { escapeForTerminal } from '#base/text/escape.ts';

/** One line, without its end. It may contain any other character. */
export interface OutputLine {
  /** The child's title. */
  readonly child: string;
  readonly pid: number;
  readonly text: string;
}

/** Longer lines are cut, as is any other text of a child that its parent logs or keeps. */
export const lineLengthMax = 16 * 1024;
/** What a child may write in each period. Every line also counts for what the log adds to it. */
const budget = { length: 2 * 1024 * 1024, lengthPerLine: 200, periodMs: 10_000 };

/**
 * Returns a function that charges a line's length to a new budget, and tells whether it may be
 * written. `onSpent` is called once in each period in which a line is refused.
 */
export const createOutputBudget = (onSpent: () => void): ((length: number) => boolean) => {
  let periodEndMs = 0;
  let left = 0;
  let isReported = false;
  return (length) => {
    if (performance.now() >= periodEndMs) {
      periodEndMs = performance.now() + budget.periodMs;
      left = budget.length;
      isReported = false;
    }
    if (left > 0) {
      left -= length + budget.lengthPerLine;
      return true;
    }
    if (!isReported) onSpent();
    isReported = true;
    return false;
  };
};

let report = ({ child, pid, text }: OutputLine): void =>
  void process.stderr.write(`${child}[${pid}]: ${escapeForTerminal(text)}\n`);

/** Sets where the output of all children goes. By default that is standard error. */
export const reportChildOutput = (destination: (line: OutputLine) => void): void => {
  report = destination;
};

/** Reports the lines of a child's streams until they end. */
export const relayOutput = (
  streams: readonly Readable[],
  origin: Omit<OutputLine, 'text'>,
): void => {
  const mayWrite = createOutputBudget(() =>
    report({ ...origin, text: 'too much output: some of it is dropped' }),
  );
  const relay = (text: string): void => {
    if (text !== '' && mayWrite(text.length)) report({ ...origin, text });
  };
  for (const stream of streams) {
    let rest = '';
    stream.setEncoding('utf8');
    stream.on('data', (chunk: string) => {
      const lines = (rest + chunk).split('\n');
      rest = lines.pop() ?? '';
      if (rest.length > lineLengthMax) {
        lines.push(rest);
        rest = '';
      }
      for (const line of lines) relay(line.slice(0, lineLengthMax));
    });
    stream.on('error', () => undefined);
    stream.on('close', () => relay(rest));
  }
};
