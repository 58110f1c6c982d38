// Parsers for options and arguments. Commander adds the option's name to their errors.
import { InvalidArgumentError } from '@commander-js/extra-typings';
import { parseDurationMs } from '#base/text/duration.ts';

export const integerIn =
  (min: number, max = Number.MAX_SAFE_INTEGER) =>
  (text: string): number => {
    if (/^\d{1,15}$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
    throw new InvalidArgumentError(`Use ${min} to ${max}.`);
  };

/** Parses a duration such as `15m` to milliseconds. The limits are in the same notation. */
export const durationIn =
  (min: string, max: string) =>
  (text: string): number => {
    const [ms = -1, minMs = 0, maxMs = 0] = [text, min, max].map((one) => parseDurationMs(one));
    if (ms >= minMs && ms <= maxMs) return ms;
    throw new InvalidArgumentError(`Use ${min} to ${max}.`);
  };

/** Splits a comma-separated list. */
export const splitList = (text: string): readonly string[] =>
  text
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');
