// Writes children's output to the log. The parent says who wrote each line, never the child.
import type { OutputLine } from '#base/ipc/child-output.ts';
import { type Logger, standardFields } from './logger.ts';

/** Logs a line that has no structure, such as part of a stack trace. */
export const logOutput = (log: Logger, { child, pid, text }: OutputLine): void =>
  log.error({ child, childPid: pid, text }, 'output of a child process');

const levels = ['trace', 'debug', 'info', 'warn', 'error', 'fatal'] as const;

const parseObject = (text: string): Readonly<Record<string, unknown>> => {
  try {
    return { ...JSON.parse(text) };
  } catch {
    return {};
  }
};

/** Logs a JSON line of the child's own logger again, with the origin and time of `log`. */
export const relayLogLine = (log: Logger, line: OutputLine): void => {
  const record = parseObject(line.text);
  const level = levels.find((name) => log.levels.values[name] === record['level']);
  const { msg: message } = record;
  if (level === undefined || typeof message !== 'string') {
    logOutput(log, line);
    return;
  }
  const fields = Object.entries(record).filter(([key]) => !standardFields.has(key));
  try {
    // Its errors are already serialized.
    const relay = log.child({}, { serializers: { err: (error: unknown) => error } });
    relay[level](Object.fromEntries(fields), '%s', message);
  } catch {
    logOutput(log, line);
  }
};
