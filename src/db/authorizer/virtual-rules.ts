// What CREATE VIRTUAL TABLE may not say, although SQLite's modules take it.
import { argumentsOf, tableConstraints } from '#sql/schema-rules.ts';
import type { Refusal } from '#sql/statement-class.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { keywordOf, nameOf, type Token } from '#sql/tokenizer.ts';
import { fts4ArgumentsOf, virtualTableFrom } from '#sql/virtual-tables.ts';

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
const refuseOddColumns = ({ text, tokens }: ParsedStatement, isNew: boolean): Refusal | undefined => {
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  if (open < 0 || argumentsOf(tokens, open).every((one) => namesColumn(text, one, isNew)))
    return undefined;
  return {
    reason: 'an argument of this R-tree is no column',
    hint: 'begin each with a name, or with + and directly behind it a name',
  };
};

const refuseFts4Options = ({ text, tokens }: ParsedStatement): Refusal | undefined => {
  const { options, columns } = fts4ArgumentsOf(text, tokens);
  if (options.has('compress') || options.has('uncompress')) {
    const reason = 'compress and uncompress call functions that the authorizer cannot see';
    return { reason, hint: 'remove both options' };
  }
  if (columns > 0 || (options.get('content') ?? '') === '') return undefined;
  const reason =
    'an FTS4 table without columns could not be opened or dropped once its content table is gone';
  return { reason, hint: 'list its columns' };
};

/** Why a virtual table may not be created. `isNew` is false for one in a loaded file. */
export const refuseVirtualText = (parsed: ParsedStatement, isNew: boolean): Refusal | undefined => {
  const made = parsed.verb === 'CREATE' ? virtualTableFrom('', parsed.text) : undefined;
  if (made === undefined) return undefined;
  if (made.module === 'fts4') return refuseFts4Options(parsed);
  if (!made.module.startsWith('fts')) return refuseOddColumns(parsed, isNew);
  if (!isNew || made.lacksLocales !== true) return undefined;
  const reason = 'with locale and contentless_unindexed, SQLite reports every row as corrupt';
  return { reason, hint: 'remove locale' };
};
