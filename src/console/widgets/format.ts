// Numbers, sizes and times for people.

export const formatCount = (count: number | bigint): string => count.toLocaleString('en');

export const formatCompact = (count: number): string =>
  count.toLocaleString('en', { notation: 'compact', maximumSignificantDigits: 3 });

export const plural = (count: number, noun: string): string =>
  `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;

const units = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1000],
] as const;

export const formatDuration = (ms: number): string => {
  const [unit, unitMs] = units.find(([, each]) => ms >= each) ?? [];
  return unit === undefined || unitMs === undefined
    ? `${Math.round(ms)} ms`
    : plural(Math.round(ms / unitMs), unit);
};

/** For example `in 3 days` or `5 minutes ago`. */
export const formatRelative = (time: string): string => {
  const ms = Date.parse(time) - Date.now();
  if (Math.abs(ms) < 1000) return 'now';
  return ms > 0 ? `in ${formatDuration(ms)}` : `${formatDuration(-ms)} ago`;
};

export const formatTime = (time: string): string =>
  `${new Date(time).toISOString().slice(0, 19).replace('T', ' ')} UTC`;
