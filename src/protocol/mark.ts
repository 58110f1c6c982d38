// A mark names a committed entry of one cluster. A client gets a mark before it first sends a
// write, and includes it in each attempt. If an attempt was applied, its entry follows the mark. So
// a leader that remembers all of the user's idempotency keys since the mark can tell a new write
// from a repeat. An age in seconds could not replace the mark, because a request may be delayed
// after the client has computed its age.

/** Hexadecimal digits from `historyOf`, a dash, and an index in base 36. */
export const markPattern = /^([0-9a-f]{16})-([0-9a-z]{1,10})$/;

/** @param history from `historyOf` */
export const formatMark = (history: string, index: number): string =>
  `${history}-${index.toString(36)}`;

/**
 * The log index in a mark. A mark of another history, as from before a rebuild, says nothing about
 * this log. It gets an index that the log never reaches, so that the leader does not rely on it.
 */
export const indexOfMark = (mark: string, history: string): number => {
  const [, markHistory, index = ''] = markPattern.exec(mark) ?? [];
  return markHistory === history ? Number.parseInt(index, 36) : Number.MAX_SAFE_INTEGER;
};
