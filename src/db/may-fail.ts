// Whether a query may fail by the values that it meets, and with it the transaction around it. That
// matters where these differ between nodes. In doubt it may.
import type { Piece } from './statement-text.ts';
import { nameOf } from './tokenizer.ts';

const harmlessBefore = /^(?:count|lower|upper|exists|in|where|and|or|not|pragma_\w+)$/;
const failing = /^(?:match|regexp|over)$/;

/** Far below the length at which SQLite refuses a pattern. */
const patternCharactersMax = 1000;

const failsAt = ({ text, tokens }: Piece, at: number): boolean => {
  const name = nameOf(text, tokens[at]);
  const [next, second, third] = tokens.slice(at + 1, at + 4);
  if (name === 'like' || name === 'glob') {
    return next?.kind !== 'string' || next.end - next.start > patternCharactersMax;
  }
  if (name === 'escape')
    return next?.kind !== 'string' || next.end - next.start !== 3 || second?.kind === 'operator';
  if (name === 'limit')
    return (
      next?.kind !== 'number' ||
      !/^\d{1,9}$/.test(text.slice(next.start, next.end)) ||
      (second !== undefined && second.kind !== 'close')
    );
  if (next?.kind !== 'open' || second?.kind === 'close') return failing.test(name);
  return !harmlessBefore.test(name) || (name.startsWith('pragma_') && third?.kind !== 'close');
};

/** Of a query and the tables that it reads. */
export const mayFail = (piece: Piece, reads: readonly string[]): boolean =>
  reads.length > 1 ||
  /->|\|\|/.test(piece.text) ||
  piece.tokens.some((_token, at) => failsAt(piece, at));
