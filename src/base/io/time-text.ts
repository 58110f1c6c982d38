// Points in time, as operators write them.

const timePattern = /^\d{4}-\d\d-(\d\d)[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/;

/** For messages about an invalid time. */
export const timeFormat =
  'a time with its zone, as in 2030-01-31T14:05:00Z or 2030-01-31T15:05+01:00';

/**
 * Parses an RFC 3339 time, whose seconds are optional, to milliseconds since the Unix epoch.
 * Undefined if it is invalid. The zone is required, because a guess could be wrong by hours.
 */
export const parseTimeMs = (written: string): number | undefined => {
  // The console writes the zone as " UTC", and git as " +0100".
  const text = written.replace(/ ?(?:UTC|GMT)$/, 'Z').replace(/ ?([+-]\d\d):?(\d\d)$/, '$1:$2');
  const day = timePattern.exec(text)?.[1];
  // Date.parse would turn 31 February into March.
  if (Number(day) !== new Date(text.slice(0, 10)).getUTCDate()) return undefined;
  const ms = Date.parse(text.replace(' ', 'T'));
  return Number.isNaN(ms) ? undefined : ms;
};

/** Formats milliseconds since the Unix epoch as an RFC 3339 time in UTC. */
export const formatTime = (ms: number): string => new Date(ms).toISOString();
