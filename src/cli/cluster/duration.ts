// Command-line options that take a duration.
import { durationMsOf } from '#duration.ts';
import { CodedError } from '#errors.ts';

/** Milliseconds within the bounds. @throws CodedError `usage` */
export const durationMsFrom = (
  option: string,
  text: string,
  minMs: number,
  maxMs: number,
): number => {
  const ms = durationMsOf(text);
  if (ms !== undefined && ms >= minMs && ms <= maxMs) return ms;
  throw new CodedError('usage', `--${option} is ${JSON.stringify(text)}`, {
    hint: `Use ${minMs / 1000}s to ${maxMs / 60_000}m, for example 15m.`,
  });
};
