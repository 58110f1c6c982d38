// What CHECK constraints compute is in no program of a reader: SQLite leaves them out of the schema
// of a read-only connection. The twin has them.
import type { Reach } from './judge-reports.ts';
import { quoted } from './names.ts';
import { type Piece, takeApart } from './statement-text.ts';
import type { Twin } from './twin.ts';

/** The statements whose programs on the twin show the checks that `piece` has computed. */
export const unseenChecks = (twin: Twin, piece: Piece, reach: Reach): readonly Piece[] => {
  const written = [...reach.writes];
  // ADD COLUMN goes through all rows by this, and computes the checks that were there before too.
  if (reach.checksRows) {
    return written.flatMap((table) => takeApart(`PRAGMA quick_check(${quoted(table)})`).pieces);
  }
  return !twin.changed && written.some(twin.mayHaveChecks) ? [piece] : [];
};
