// A mark names a committed entry of one cluster. A client that has a mark before it first sends a
// write can thereby prove how old that write is: its entry, if any, follows the mark's. An age in
// seconds could not, because a request may hang after the client has computed it.

/** Hexadecimal digits from `historyOf`, a dash, and an index in base 36. */
export const markPattern = /^([0-9a-f]{16})-([0-9a-z]{1,10})$/;

/** @param history from `historyOf` */
export const formatMark = (history: string, index: number): string =>
  `${history}-${index.toString(36)}`;

/**
 * The index of a mark. One of another history, as from before a rebuild, says nothing about this
 * log. It gets an index that the log never reaches, which proves nothing either.
 */
export const indexOfMark = (mark: string, history: string): number => {
  const [, markHistory, index = ''] = markPattern.exec(mark) ?? [];
  return markHistory === history ? Number.parseInt(index, 36) : Number.MAX_SAFE_INTEGER;
};
