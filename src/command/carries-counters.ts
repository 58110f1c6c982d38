// Which requests go into the log with `carriesCounters`. Letters decide, wherever they stand: a
// false alarm costs a little speed.

const asks = /\b(?:changes|last_insert_rowid)\b/i;

/** Whether a statement of them may ask what one before it did, in another transaction. */
export const carriesCounters = (texts: readonly string[], transaction: boolean): boolean =>
  !transaction && texts.some((text) => asks.test(text));
