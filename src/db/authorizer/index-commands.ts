// Settings of FTS5 indexes (`INSERT INTO ft(ft, rank) VALUES('pgsz', 4072)`), read from tokens.
// Some values damage the index or make replicas differ, so a setting must be a literal. A trigger
// on the table of settings cannot check them: SQLite would recurse without end.
import { closingParenIndex, splitAtCommas } from '#db/sql/schema-rules.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import { keywordOf, nameOf, type Token } from '#db/sql/tokenizer.ts';
import { isRankRefused } from './extension-rules.ts';

/** Limit on segments per level. With it, an index is full only after 256^8 writes. */
export const crisisMergeMax = 256;

/** Limit on `pgsz`. Offsets within a page have 16 bits, and one term can add 32 KiB. */
export const indexPageBytesMax = 16_384;

const settingsMax: ReadonlyMap<string, number> = new Map([
  ['crisismerge', crisisMergeMax],
  ['pgsz', indexPageBytesMax],
]);

/** Index of the token after the parenthesis that closes the one at `open`. */
const afterClose = (tokens: readonly Token[], open: number): number =>
  Math.min(closingParenIndex(tokens, open) + 1, tokens.length);

/** The items of the parenthesised list that starts at `open`. */
const listAt = (tokens: readonly Token[], open: number): readonly (readonly Token[])[] =>
  splitAtCommas(tokens.slice(open + 1, afterClose(tokens, open) - 1));

/** Keywords that add further rows to a SELECT. */
const compoundKeywords = new Set(['UNION', 'EXCEPT', 'INTERSECT', 'VALUES']);

type Row = readonly (readonly Token[])[];

/** The expressions of each inserted row; undefined if the tokens do not determine them. */
const parseRows = (
  text: string,
  tokens: readonly Token[],
  from: number,
): readonly Row[] | undefined => {
  const verb = keywordOf(text, tokens[from]);
  if (verb === 'SELECT') {
    let at = from + 1;
    let end = -1;
    while (at < tokens.length && tokens[at]?.kind !== 'semicolon') {
      const keyword = keywordOf(text, tokens[at]);
      if (compoundKeywords.has(keyword)) return undefined;
      if (keyword === 'FROM' && end < 0) end = at;
      at = tokens[at]?.kind === 'open' ? afterClose(tokens, at) : at + 1;
    }
    return [splitAtCommas(tokens.slice(from + 1, end < 0 ? at : end))];
  }
  if (verb !== 'VALUES') return undefined;
  const rows: Row[] = [];
  let at = from;
  while (at === from || tokens[at]?.kind === 'comma') {
    rows.push(listAt(tokens, at + 1));
    at = afterClose(tokens, at + 1);
  }
  return compoundKeywords.has(keywordOf(text, tokens[at])) ? undefined : rows;
};

const nonLiteralRefusal: Refusal = {
  reason: 'the name of an FTS5 setting must be a literal',
  hint: "write it as in VALUES('automerge', 8)",
};

const tooHighRefusal: Refusal = {
  reason: `crisismerge is limited to ${crisisMergeMax}, pgsz to ${indexPageBytesMax}`,
  hint: 'use a smaller number, written as a literal',
};

const upperCaseRefusal: Refusal = {
  reason: 'an FTS5 setting in upper case would be stored separately from the one in lower case',
  hint: 'write its name in lower case',
};

const rankRefusal: Refusal = {
  reason: 'the rank of an index could call a function that is not listed in db.extensions',
  hint: "write it as a literal, as in VALUES('rank', 'bm25(10.0, 5.0)')",
};

/** An FTS5 command. `value` is NaN unless it is a numeric literal. */
interface IndexCommand {
  readonly name: string;
  readonly value: number;
  /** The value in lower case, if it is a string literal. */
  readonly string: string | undefined;
  readonly hasCapitals: boolean;
}

const parseNumber = (text: string, tokens: readonly Token[] = []): number => {
  const [sign] = tokens;
  const isNegative = sign?.kind === 'operator' && text[sign.start] === '-';
  const [number, ...extra] = isNegative ? tokens.slice(1) : tokens;
  if (number?.kind !== 'number' || extra.length > 0) return Number.NaN;
  const value = Number(text.slice(number.start, number.end));
  return isNegative ? -value : value;
};

/** The commands of the INSERT whose INTO is at `into`; undefined when they cannot be read. */
const parseCommands = (
  text: string,
  tokens: readonly Token[],
  into: number,
  isIndex: (name: string) => boolean,
): readonly IndexCommand[] | undefined => {
  const table = tokens[into + 2]?.kind === 'dot' ? into + 3 : into + 1;
  const index = nameOf(text, tokens[table]);
  const open = keywordOf(text, tokens[table + 1]) === 'AS' ? table + 3 : table + 1;
  if (tokens[open]?.kind !== 'open') return [];
  const columns = listAt(tokens, open).map(([column]) => nameOf(text, column));
  const command = columns.indexOf(index);
  if (command < 0 || !columns.includes('rank') || !isIndex(index)) return [];
  if (new Set(columns).size < columns.length) return undefined;
  const rank = columns.indexOf('rank');
  const rows = parseRows(text, tokens, afterClose(tokens, open));
  const commands = rows?.flatMap((row) => {
    const [name, ...extra] = row[command] ?? [];
    // `*` stands for any number of results.
    const isShifted = row
      .slice(0, Math.max(command, rank))
      .some((result) => text[result.at(-1)?.start ?? 0] === '*');
    const isLiteral = name?.kind === 'string' && extra.length === 0 && !isShifted;
    const value = parseNumber(text, row[rank]);
    if (!isLiteral) return [];
    const hasCapitals = /[A-Z]/.test(text.slice(name.start, name.end));
    const [first, second] = row[rank] ?? [];
    const string = first?.kind === 'string' && !second ? nameOf(text, first) : undefined;
    return [{ name: nameOf(text, name), value, string, hasCapitals }];
  });
  return commands?.length === rows?.length ? commands : undefined;
};

const isTooHigh = ({ name, value }: IndexCommand): boolean =>
  settingsMax.has(name) && !(value >= 0 && value <= (settingsMax.get(name) ?? 0));

/** FTS5 commands that perform an action. All others change a setting. */
const actions = /^(?:delete|delete-all|rebuild|optimize|merge|integrity-check|flush)$/;

/** With two spellings, a running writer uses the one set last, a restarted one the last sorted. */
const refusalOf = (command: IndexCommand): Refusal | undefined => {
  if (isTooHigh(command)) return tooHighRefusal;
  if (command.name === 'rank' && isRankRefused(command.string)) return rankRefusal;
  return command.hasCapitals && !actions.test(command.name) ? upperCaseRefusal : undefined;
};

/** Checks a statement or a trigger's body. `isIndex` recognises FTS5 tables by lower-case name. */
export const refuseIndexSettings = (
  { text, tokens }: { readonly text: string; readonly tokens: readonly Token[] },
  isIndex: (name: string) => boolean,
): Refusal | undefined => {
  for (const [at, token] of tokens.entries()) {
    if (keywordOf(text, token) !== 'INTO') continue;
    const commands = parseCommands(text, tokens, at, isIndex);
    if (commands === undefined) return nonLiteralRefusal;
    const refusal = commands.map(refusalOf).find((candidate) => candidate !== undefined);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
};
