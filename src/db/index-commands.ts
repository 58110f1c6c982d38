// Commands to full-text indexes (`INSERT INTO ft(ft, rank) VALUES('merge', 4)`), read from tokens.
// One of them may not go through: an index of 2,000 segments takes no more rows, and SQLite says
// then that the disk is full, which every writer would take for its own. With `crisismerge` near
// that number some thousand small writes lead there. So a command has to be written out. (A trigger
// on the table of settings cannot watch over it: SQLite recurses without end then.)
import type { Refusal } from './statement-class.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

/** Segments of a level before they are merged: an index is full after 256 to the eighth writes. */
export const crisisMergeMax = 256;

/** Of `pgsz`: offsets within a page have 16 bits, and a word may add 32 KiB to it. */
export const indexPageBytesMax = 16_384;

const settingsMax: ReadonlyMap<string, number> = new Map([
  ['crisismerge', crisisMergeMax],
  ['pgsz', indexPageBytesMax],
]);

/** Index of the token behind the parenthesis that closes the one at `open`. */
const behind = (tokens: readonly Token[], open: number): number => {
  let depth = 0;
  for (let at = open; at < tokens.length; at += 1) {
    if (tokens[at]?.kind === 'open') depth += 1;
    if (tokens[at]?.kind === 'close') depth -= 1;
    if (depth === 0) return at + 1;
  }
  return tokens.length;
};

/** Tokens cut at the commas between them. */
const listOf = (tokens: readonly Token[]): readonly (readonly Token[])[] => {
  const list: Token[][] = [[]];
  let depth = 0;
  for (const token of tokens) {
    if (token.kind === 'open') depth += 1;
    if (token.kind === 'close') depth -= 1;
    if (token.kind === 'comma' && depth === 0) list.push([]);
    else list.at(-1)?.push(token);
  }
  return list;
};

/** What stands between the parenthesis at `open` and its close. */
const listAt = (tokens: readonly Token[], open: number): readonly (readonly Token[])[] =>
  listOf(tokens.slice(open + 1, behind(tokens, open) - 1));

/** Words behind which a SELECT has more results, or has none any longer. */
const compounds = new Set(['UNION', 'EXCEPT', 'INTERSECT', 'VALUES']);

type Row = readonly (readonly Token[])[];

/** The rows that are inserted, as far as the text says; undefined when it does not. */
const rowsFrom = (
  text: string,
  tokens: readonly Token[],
  from: number,
): readonly Row[] | undefined => {
  const verb = keywordOf(text, tokens[from]);
  if (verb === 'SELECT') {
    let at = from + 1;
    let end = -1;
    while (at < tokens.length && tokens[at]?.kind !== 'semicolon') {
      const word = keywordOf(text, tokens[at]);
      if (compounds.has(word)) return undefined;
      if (word === 'FROM' && end < 0) end = at;
      at = tokens[at]?.kind === 'open' ? behind(tokens, at) : at + 1;
    }
    return [listOf(tokens.slice(from + 1, end < 0 ? at : end))];
  }
  if (verb !== 'VALUES') return undefined;
  const rows: Row[] = [];
  let at = from;
  while (at === from || tokens[at]?.kind === 'comma') {
    rows.push(listAt(tokens, at + 1));
    at = behind(tokens, at + 1);
  }
  return compounds.has(keywordOf(text, tokens[at])) ? undefined : rows;
};

const unreadable: Refusal = {
  reason: 'a command to a full-text index has to be written out',
  hint: "name it in the text: VALUES('optimize')",
};

const tooHigh: Refusal = {
  reason: `crisismerge goes up to ${crisisMergeMax}, pgsz to ${indexPageBytesMax}`,
  hint: 'give a smaller number, in the text',
};

const pilesUp: Refusal = {
  reason: 'a merge that may be negative could leave segments behind until the index takes no rows',
  hint: "write a plain positive number in the text, or give the command 'optimize'",
};

const twoSpellings: Refusal = {
  reason:
    'a setting of a full-text index in capitals would be kept beside the one in small letters',
  hint: 'write its name in small letters',
};

const tooOften: Refusal = {
  reason: 'a trigger would go through a whole full-text index each time',
  hint: 'send such a command by itself',
};

/** What the text commands; `value` is NaN where that is no plain number. */
interface IndexCommand {
  readonly name: string;
  readonly value: number;
  readonly hasCapitals: boolean;
}

const numberFrom = (text: string, tokens: readonly Token[] = []): number => {
  const [sign] = tokens;
  const isNegative = sign?.kind === 'operator' && text[sign.start] === '-';
  const [number, ...more] = isNegative ? tokens.slice(1) : tokens;
  if (number?.kind !== 'number' || more.length > 0) return Number.NaN;
  const value = Number(text.slice(number.start, number.end));
  return isNegative ? -value : value;
};

/** The commands of the INSERT whose INTO is at `into`; undefined when they cannot be read. */
const commandsAt = (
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
  if (command < 0 || !isIndex(index)) return [];
  if (new Set(columns).size < columns.length) return undefined;
  const rank = columns.indexOf('rank');
  const rows = rowsFrom(text, tokens, behind(tokens, open));
  const found = rows?.flatMap((row) => {
    const [name, ...more] = row[command] ?? [];
    // `*` stands for any number of results.
    const isShifted = row
      .slice(0, Math.max(command, rank))
      .some((result) => text[result.at(-1)?.start ?? 0] === '*');
    const isWritten = name?.kind === 'string' && more.length === 0 && !isShifted;
    const value = numberFrom(text, row[rank]);
    if (!isWritten) return [];
    const hasCapitals = /[A-Z]/.test(text.slice(name.start, name.end));
    return [{ name: nameOf(text, name), value, hasCapitals }];
  });
  return found?.length === rows?.length ? found : undefined;
};

/** Pages that a `merge` may write without a second thought. */
const mergedPagesMax = 1000;

const walksIndex = ({ name, value }: IndexCommand): boolean =>
  ['rebuild', 'optimize', 'integrity-check'].includes(name) ||
  (name === 'merge' && value > mergedPagesMax);

const isTooHigh = ({ name, value }: IndexCommand): boolean =>
  settingsMax.has(name) && !(value >= 0 && value <= (settingsMax.get(name) ?? 0));

/** All others are settings. */
const actions = /^(?:delete|delete-all|rebuild|optimize|merge|integrity-check|flush)$/;

/** Of two spellings a writer has the last that was set, and one that starts the last by order. */
const refusalOf = (command: IndexCommand): Refusal | undefined => {
  if (isTooHigh(command)) return tooHigh;
  if (command.name === 'merge' && !(command.value >= 0 && command.value < 2 ** 31)) return pilesUp;
  return command.hasCapitals && !actions.test(command.name) ? twoSpellings : undefined;
};

/** What is to be said of the commands in a statement, or in the body of a trigger. */
export interface CommandedIndexes {
  readonly refusal: Refusal | undefined;
  /** One of them goes through all of an index, in one step of the statement. */
  readonly walked: boolean;
}

/** `isIndex` knows the full-text indexes of the schema by their names in lower case. */
export const commandedIndexes = (
  { text, tokens }: { readonly text: string; readonly tokens: readonly Token[] },
  isIndex: (name: string) => boolean,
): CommandedIndexes => {
  let walked = false;
  for (const [at, token] of tokens.entries()) {
    if (keywordOf(text, token) !== 'INTO') continue;
    const commands = commandsAt(text, tokens, at, isIndex);
    if (commands === undefined) return { refusal: unreadable, walked };
    const refusal = commands.map(refusalOf).find((found) => found !== undefined);
    if (refusal !== undefined) return { refusal, walked };
    walked ||= commands.some(walksIndex);
  }
  const inTrigger = tokens.some((token) => keywordOf(text, token) === 'TRIGGER');
  return { refusal: walked && inTrigger ? tooOften : undefined, walked };
};
