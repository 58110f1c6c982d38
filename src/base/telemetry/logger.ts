// Logging: JSON lines, or readable lines on a terminal. Never log secrets, SQL text or parameters.
import { type DestinationStream, type Logger as PinoLogger, pino } from 'pino';
import { lineLengthMax } from '#base/ipc/child-output.ts';
import { escapeForTerminal } from '#base/text/escape.ts';

/** Writes log lines: `log.info({ field }, 'message')`. */
export type Logger = PinoLogger;

/** Fields added to every line. */
export interface LogOrigin {
  readonly node: string;
  /** `node`, `api`, `writer` or `reader`. */
  readonly part: string;
}

const levels: Readonly<Record<number, string>> = {
  10: 'trace',
  20: 'debug',
  30: 'info',
  40: 'warn',
  50: 'error',
  60: 'fatal',
};

/** The fields that the logger itself sets. */
export const standardFields = new Set(['level', 'time', 'node', 'part', 'msg', 'pid', 'hostname']);

/** Formats a JSON log line for a terminal. */
const formatPrettyLine = (line: string): string => {
  const fields = JSON.parse(line) as Record<string, unknown>;
  const rest = Object.entries(fields)
    .filter(([key]) => !standardFields.has(key))
    .map(([key, value]) => `${key}=${typeof value === 'string' ? value : JSON.stringify(value)}`)
    .join(' ');
  const level = levels[Number(fields['level'])] ?? 'info';
  const time = String(fields['time']).slice(11, 23);
  const source = `${String(fields['node'])}/${String(fields['part'])}`;
  const text = `${String(fields['msg'])}${rest === '' ? '' : ` ${rest}`}`;
  return `${time} ${level.padEnd(5)} ${source} ${escapeForTerminal(text)}\n`;
};

/** Cuts the texts and lists of a long line, which may quote a child process. */
const shorten = (line: string): string => {
  if (line.length <= 2 * lineLengthMax) return line;
  const cut = (_key: string, value: unknown): unknown => {
    if (typeof value === 'string') return value.slice(0, 2048);
    return Array.isArray(value) ? value.slice(0, 16) : value;
  };
  return `${JSON.stringify({ ...JSON.parse(line), shortened: true }, cut)}\n`;
};

/**
 * A logger for standard error.
 *
 * @param format `auto`, `pretty` or `json`
 * @param sink by default it blocks, which suits a child, because its parent always reads
 */
export const createLogger = (
  level: string,
  format: string,
  origin: LogOrigin,
  sink: DestinationStream = pino.destination({ fd: 2, sync: true }),
): Logger => {
  const pretty = format === 'pretty' || (format === 'auto' && process.stderr.isTTY);
  return pino(
    {
      level,
      base: { node: origin.node, part: origin.part },
      hooks: { streamWrite: shorten },
      timestamp: pino.stdTimeFunctions.isoTime,
    },
    pretty ? { write: (line) => sink.write(formatPrettyLine(line)) } : sink,
  );
};
