// Rows that are older than their column have its default. For a REAL column SQLite puts an integer
// into indexes as it is and rounds it when DROP COLUMN writes the rows again: beyond 2^53 the two
// differ from then on.
import { closeOf } from '#sql/schema-rules.ts';
import type { Refusal } from '#sql/statement-class.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { keywordOf, nameOf, type Token } from '#sql/tokenizer.ts';

const behindType = /^(?:CONSTRAINT|DEFAULT|NULL|NOT|PRIMARY|UNIQUE|CHECK|REFERENCES|COLLATE|AS)$/;

/** By SQLite's rules of affinity, from the tokens behind a column's name. */
const isReal = (text: string, tokens: readonly Token[]): boolean => {
  const end = tokens.findIndex((token) => behindType.test(keywordOf(text, token)));
  // Comments between its words count.
  const type = end < 1 ? '' : text.slice(tokens[0]?.start, tokens[end - 1]?.end);
  return /real|floa|doub/i.test(type);
};

const wholeNumber = /^['"`[]?\s*[+-]?(0x[\da-f]+|\d+(?![\d.]))/i;

const mayBeWide = (text: string, token: Token): boolean => {
  if (token.kind === 'blob' || nameOf(text, token) === 'cast') return true;
  const digits = wholeNumber.exec(text.slice(token.start, token.end).replaceAll('_', ''))?.[1];
  return Number(digits) > Number.MAX_SAFE_INTEGER;
};

/** Of each DEFAULT: what is in its parentheses, or a value and its sign. */
const defaultsIn = (text: string, tokens: readonly Token[]): readonly Token[] =>
  tokens.flatMap((token, at) => {
    if (keywordOf(text, token) !== 'DEFAULT') return [];
    return tokens.slice(at + 1, tokens[at + 1]?.kind === 'open' ? closeOf(tokens, at + 1) : at + 3);
  });

/** Of an ALTER TABLE that would add such a column. */
export const refuseWideDefault = ({ verb, text, tokens }: ParsedStatement): Refusal | undefined => {
  const add = verb === 'ALTER' ? tokens.findIndex((one) => keywordOf(text, one) === 'ADD') : -1;
  if (add < 0) return undefined;
  const rest = tokens.slice(add + (keywordOf(text, tokens[add + 1]) === 'COLUMN' ? 3 : 2));
  if (!isReal(text, rest) || !defaultsIn(text, rest).some((token) => mayBeWide(text, token))) {
    return undefined;
  }
  return {
    reason:
      'the default of an added REAL column may be an integer beyond 2^53: SQLite would spoil its indexes',
    hint: 'write it as a number with a decimal point',
  };
};
