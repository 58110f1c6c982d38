// What CREATE VIRTUAL TABLE may not say, although SQLite's modules take it.
import { argumentsOf, tableConstraints } from './schema-rules.ts';
import type { Refusal } from './statement-class.ts';
import type { Piece } from './statement-text.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';
import { type VirtualTable, virtualTableFrom } from './virtual-tables.ts';

/** A constraint in a column's place only misleads: a file that has one still loads. */
const namesColumn = (text: string, [first, second]: readonly Token[], isNew: boolean): boolean => {
  if (first === undefined) return true;
  const isAuxiliary = text.slice(first.start, first.end) === '+' && second?.start === first.end;
  const name = isAuxiliary ? second : first;
  return nameOf(text, name) !== '' && !(isNew && tableConstraints.has(keywordOf(text, name)));
};

/**
 * An R-tree pastes the first token of each argument into a CREATE TABLE and trusts that each has
 * become a column. Behind `+--` the others are a comment, and an INSERT ends the process.
 */
const refuseOddColumns = ({ text, tokens }: Piece, isNew: boolean): Refusal | undefined => {
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  if (open < 0 || argumentsOf(tokens, open).every((one) => namesColumn(text, one, isNew)))
    return undefined;
  return {
    reason: 'an argument of this R-tree is no column',
    hint: 'begin each with a name, or with + and directly behind it a name',
  };
};

/** The writer looks at each of them behind each write (crowded-index.ts), in about 1 µs. */
const tombstoneIndexesMax = 64;

const refuseOneMore = (present: Iterable<VirtualTable>): Refusal | undefined =>
  [...present].filter(({ keepsTombstones }) => keepsTombstones).length < tombstoneIndexesMax
    ? undefined
    : {
        reason: `there are ${tombstoneIndexesMax} full-text indexes with contentless_delete already`,
        hint: 'leave the option out, or drop another one',
      };

/** Why a statement may not make a virtual table; `present` is undefined for one of a file. */
export const refuseVirtualText = (
  piece: Piece,
  present: (() => ReadonlyMap<string, VirtualTable>) | undefined,
): Refusal | undefined => {
  const made = piece.verb === 'CREATE' ? virtualTableFrom('', piece.text) : undefined;
  if (made === undefined) return undefined;
  if (made.module !== 'fts5') return refuseOddColumns(piece, present !== undefined);
  if (present === undefined) return undefined;
  if (made.lacksLocales === true) {
    const reason = 'with locale and contentless_unindexed SQLite takes each row for damage';
    return { reason, hint: 'leave locale out' };
  }
  const using = piece.tokens.findIndex((token) => keywordOf(piece.text, token) === 'USING');
  const isNew = !present().has(nameOf(piece.text, piece.tokens[using - 1]));
  return made.keepsTombstones === true && isNew ? refuseOneMore(present().values()) : undefined;
};
