// What CREATE VIRTUAL TABLE says, read as SQLite's modules read it.
import { folded } from './names.ts';
import { keywordOf, nameOf, type Token, tokensOf } from './tokenizer.ts';

/** A virtual table; all names in lower case. */
export interface VirtualTable {
  readonly module: string;
  /**
   * Of a full-text index, the table or view whose text it shows (SQLite's authorizer does not
   * tell); '' when it keeps no text, undefined when it keeps its own.
   */
  readonly content: string | undefined;
  /** The column of that which it takes for rowids, where it is told one. */
  readonly contentRowid?: string | undefined;
  /** It keeps each word many times over: for more than a few prefixes, or those of trigrams. */
  readonly isCostly?: boolean;
  /** It may have `contentless_delete`. */
  readonly keepsTombstones?: boolean;
  /** Its table of unindexed columns has places for locales that SQLite does not fill. */
  readonly lacksLocales?: boolean;
  /** Names that SQLite takes for its shadow tables, whoever made them. */
  readonly reserved: readonly string[];
  /** Those of them that it makes. */
  readonly made: readonly string[];
}

/** In the order in which FTS5 tries them: it takes the beginning of a word for all of it. */
const optionNames = [
  'content',
  'contentless_delete',
  'contentless_unindexed',
  'content_rowid',
  'columnsize',
  'locale',
];

const optionsOf = (sql: string, tokens: readonly Token[]): ReadonlyMap<string, string> => {
  const options = new Map<string, string>();
  for (const [at, { start, end }] of tokens.entries()) {
    const value = tokens[at + 1];
    if (sql.slice(start, end) !== '=' || value === undefined) continue;
    const written = nameOf(sql, tokens[at - 1]);
    const name = optionNames.find((option) => option.startsWith(written));
    const number = value.kind === 'number' ? folded(sql.slice(value.start, value.end)) : undefined;
    if (name !== undefined) options.set(name, number ?? nameOf(sql, value));
  }
  return options;
};

const prefixesMax = 4;

/** `prefix` may be given several times, each with a list of lengths. */
const isCostly = (sql: string, tokens: readonly Token[]): boolean => {
  const lengths = tokens.flatMap(({ start, end }, at) => {
    const isPrefix =
      sql.slice(start, end) === '=' && 'prefix'.startsWith(nameOf(sql, tokens[at - 1]));
    const value = isPrefix ? sql.slice(tokens[at + 1]?.start, tokens[at + 1]?.end) : '';
    return value.match(/\d+/g) ?? [];
  });
  return lengths.length > (/trigram/i.test(sql) ? 0 : prefixesMax);
};

/** Of a table's name and text in the schema; undefined for an ordinary table. */
export const virtualTableFrom = (name: string, sql: string): VirtualTable | undefined => {
  if (sql.startsWith('CREATE TABLE ')) return undefined;
  const tokens = tokensOf(sql);
  if (keywordOf(sql, tokens[1]) !== 'VIRTUAL') return undefined;
  const using = tokens.findIndex((token) => keywordOf(sql, token) === 'USING');
  const module = nameOf(sql, tokens[using + 1]);
  const named = (...suffixes: readonly string[]): readonly string[] =>
    suffixes.map((suffix) => `${folded(name)}_${suffix}`);
  if (module !== 'fts5') {
    const made = named('node', 'parent', 'rowid');
    return { module, content: undefined, reserved: made, made };
  }
  const options = optionsOf(sql, tokens);
  const content = options.get('content');
  const keepsUnindexed =
    options.get('contentless_unindexed') === '1' &&
    tokens.some(
      (token, at) => nameOf(sql, token) === 'unindexed' && nameOf(sql, tokens[at - 1]) !== '',
    );
  const always = named('config', 'data', 'idx');
  const made = [
    ...always,
    ...(content === undefined || keepsUnindexed ? named('content') : []),
    ...(options.get('columnsize') === '0' ? [] : named('docsize')),
  ];
  const reserved = [...always, ...named('content', 'docsize')];
  const contentRowid = options.get('content_rowid');
  const kind = {
    isCostly: isCostly(sql, tokens),
    keepsTombstones: options.has('contentless_delete'),
    lacksLocales: keepsUnindexed && options.get('locale') === '1',
  };
  return { module, content, contentRowid, ...kind, reserved, made };
};
