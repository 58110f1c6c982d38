// The fuzz loop: generates texts, authorizes them and runs those that are allowed.
import type { Draw } from '../invariance/draw.ts';
import { drawText } from './hostile-text.ts';
import { mayRunLong, type Oracle } from './oracle.ts';

/** The number of texts with each outcome. */
export interface FuzzCounts {
  allowed: number;
  refused: number;
  errors: number;
  /** Allowed, but perhaps endless: prepared, but not run. */
  notRun: number;
}

/** Runs `cases` texts and calls `onEscape` for each that exceeds its authorization. */
export const fuzz = (
  oracle: Oracle,
  draw: Draw,
  cases: number,
  options: {
    readonly onEscape: (text: string, reason: string) => void;
    readonly onCase?: (text: string) => void;
  },
): FuzzCounts => {
  const counts = { allowed: 0, refused: 0, errors: 0, notRun: 0 };
  for (let count = 0; count < cases; count += 1) {
    const text = drawText(draw);
    options.onCase?.(text);
    const authorization = oracle.authorize(text);
    if (authorization.kind === 'refused') counts.refused += 1;
    else if (authorization.kind === 'error') counts.errors += 1;
    else {
      counts.allowed += 1;
      if (mayRunLong(text)) counts.notRun += 1;
      const reason = oracle.violationOf(text, authorization);
      if (reason !== undefined) options.onEscape(text, reason);
    }
    if (count % 1000 === 999 && !oracle.isIntact())
      options.onEscape(text, 'the reader has changed');
  }
  return counts;
};
