// Parses the arguments of CREATE VIRTUAL TABLE as SQLite's modules do.

import { foldCase } from './names.ts';
import { argumentsOf } from './schema-rules.ts';
import { moduleRuleOf } from './statement-rules.ts';
import { keywordOf, nameOf, type Token, tokensOf } from './tokenizer.ts';

/** A virtual table; all names in lower case. */
export interface VirtualTable {
  readonly module: string;
  /**
   * The external content table or view of a full-text index, which SQLite's authorizer does not
   * report. Empty for a contentless index, undefined for one that stores its own content.
   */
  readonly content: string | undefined;
  /** A further column that it fetches from there: FTS5's `content_rowid`, FTS4's `languageid`. */
  readonly contentRowid?: string | undefined;
  /**
   * It stores nothing. It shows the terms of the index in `content`, or, if that is undefined,
   * whatever one of the operator's extensions computes.
   */
  readonly isDerived?: boolean;
  /** It may have `contentless_delete`. */
  readonly keepsTombstones?: boolean;
  /** Its table of unindexed columns has locale columns that SQLite does not fill. */
  readonly lacksLocales?: boolean;
  /** For each vector column of a vec0 table, the function that gives a blob its element type. */
  readonly vectorTypes?: ReadonlyMap<string, string>;
  /** For each auxiliary column of a vec0 table, the `typeof` that INSERT requires. */
  readonly auxiliaryTypes?: ReadonlyMap<string, string>;
  /** Names that SQLite treats as its shadow tables, even if a user created them. */
  readonly reserved: readonly string[];
  /** The shadow tables that it creates. */
  readonly shadowTables: readonly string[];
}

/** FTS5 accepts any prefix of an option name, and tries the names in this order. */
const optionNames = [
  'content',
  'contentless_delete',
  'contentless_unindexed',
  'content_rowid',
  'columnsize',
  'locale',
];

const parseFts5Options = (sql: string, tokens: readonly Token[]): ReadonlyMap<string, string> => {
  const options = new Map<string, string>();
  for (const [at, { start, end }] of tokens.entries()) {
    const value = tokens[at + 1];
    if (sql.slice(start, end) !== '=' || value === undefined) continue;
    const prefix = nameOf(sql, tokens[at - 1]);
    const name = optionNames.find((option) => option.startsWith(prefix));
    const number =
      value.kind === 'number' ? foldCase(sql.slice(value.start, value.end)) : undefined;
    if (name !== undefined) options.set(name, number ?? nameOf(sql, value));
  }
  return options;
};

const moduleArguments = (tokens: readonly Token[]): readonly (readonly Token[])[] => {
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  return open < 0 ? [] : argumentsOf(tokens, open).filter(({ length }) => length > 0);
};

/** Lower case. FTS takes an unquoted value as it is, and ignores what follows a quoted one. */
const unquote = (value: string): string =>
  /^['"`[]/.test(value) ? nameOf(value, tokensOf(value)[0]) : foldCase(value);

/** The options and the number of columns. FTS4 splits the raw text of an argument at its `=`. */
export const parseFts4Arguments = (
  sql: string,
  tokens: readonly Token[],
): { readonly options: ReadonlyMap<string, string>; readonly columns: number } => {
  const options = new Map<string, string>();
  let columns = 0;
  for (const argument of moduleArguments(tokens)) {
    const raw = sql.slice(argument[0]?.start, argument.at(-1)?.end);
    const equals = raw.indexOf('=');
    if (equals >= 0) options.set(foldCase(raw.slice(0, equals)), unquote(raw.slice(equals + 1)));
    else if (!/^tokenize\W/i.test(raw)) columns += 1;
  }
  return { options, columns };
};

/** sqlite-vec's limit on vector columns, and on metadata columns. */
const vec0ColumnsMax = 16;

const vectorColumn = /^(\w+)\s+(?:(int8|i8)|(bit)|float|f32)\w*\s*\[/;

/** sqlite-vec accepts any prefix of a type's name, and tries the names in this order. */
const auxiliaryTypeOf = (prefix: string): string => {
  const name = ['text', 'integer', 'float', 'double'].find((type) => type.startsWith(prefix));
  return name === 'float' || name === 'double' ? 'real' : (name ?? 'blob');
};

/** sqlite-vec accepts more spellings, but schema-changes.ts refuses one that is misread here. */
const parseVec0 = (name: string, items: readonly string[]): VirtualTable => {
  const vectorTypes = new Map<string, string>();
  const auxiliaryTypes = new Map<string, string>();
  const suffixes = new Set(['info', 'chunks', 'rowids']);
  const numbered = (kind: string, at: number): string => kind + String(at).padStart(2, '0');
  let metadataColumns = 0;
  for (const item of items) {
    const [, column, int8, bit] = vectorColumn.exec(item) ?? [];
    if (column !== undefined) {
      suffixes.add(numbered('vector_chunks', vectorTypes.size));
      vectorTypes.set(column, (int8 && 'vec_int8') ?? (bit && 'vec_bit') ?? '');
    } else if (item.startsWith('+')) {
      const [auxiliary = '', type = ''] = item.match(/\w+/g) ?? [];
      auxiliaryTypes.set(auxiliary, auxiliaryTypeOf(type));
      suffixes.add('auxiliary');
    } else if (!/^\w+\s*=|\s(?:primary|partition)\s+key\b/.test(item)) {
      suffixes.add(numbered('metadatachunks', metadataColumns));
      if (/^\w+\s+text\b/.test(item)) suffixes.add(numbered('metadatatext', metadataColumns));
      metadataColumns += 1;
    }
  }
  const possible = ['vector_chunks', 'metadatachunks', 'metadatatext'].flatMap((kind) =>
    Array.from({ length: vec0ColumnsMax }, (_, at) => numbered(kind, at)),
  );
  const named = (suffix: string): string => `${foldCase(name)}_${suffix}`;
  return {
    module: 'vec0',
    content: undefined,
    vectorTypes,
    auxiliaryTypes,
    reserved: ['info', 'chunks', 'rowids', 'auxiliary', ...possible].map(named),
    shadowTables: [...suffixes].map(named),
  };
};

/** Parses a table's row in sqlite_schema; undefined for an ordinary table. */
export const parseVirtualTable = (name: string, sql: string): VirtualTable | undefined => {
  if (sql.startsWith('CREATE TABLE ')) return undefined;
  const tokens = tokensOf(sql);
  if (keywordOf(sql, tokens[1]) !== 'VIRTUAL') return undefined;
  const using = tokens.findIndex((token) => keywordOf(sql, token) === 'USING');
  const module = nameOf(sql, tokens[using + 1]);
  const shadowNames = (...suffixes: readonly string[]): readonly string[] =>
    suffixes.map((suffix) => `${foldCase(name)}_${suffix}`);
  if (moduleRuleOf(module) === undefined) {
    return { module, content: undefined, isDerived: true, reserved: [], shadowTables: [] };
  }
  if (module === 'vec0') {
    const items = moduleArguments(tokens).map((item) =>
      sql.slice(item[0]?.start, item.at(-1)?.end),
    );
    return parseVec0(name, items.map(foldCase));
  }
  if (moduleRuleOf(module)?.treatment === 'read') {
    const [index = []] = moduleArguments(tokens);
    const content =
      module === 'fts3tokenize' ? '' : unquote(sql.slice(index[0]?.start, index.at(-1)?.end));
    return { module, content, isDerived: true, reserved: [], shadowTables: [] };
  }
  if (module === 'fts3' || module === 'fts4') {
    const options = module === 'fts4' ? parseFts4Arguments(sql, tokens).options : undefined;
    const content = options?.get('content');
    // FTS3 creates `stat` with its first merge command.
    const baseTables = shadowNames('segments', 'segdir', 'stat');
    const shadowTables = [
      ...baseTables,
      ...(options === undefined || options.has('matchinfo') ? [] : shadowNames('docsize')),
      ...(content === undefined ? shadowNames('content') : []),
    ];
    const contentRowid = options?.get('languageid');
    return {
      module,
      content,
      contentRowid,
      reserved: [...baseTables, ...shadowNames('docsize', 'content')],
      shadowTables,
    };
  }
  if (module !== 'fts5') {
    const shadowTables = shadowNames('node', 'parent', 'rowid');
    return { module, content: undefined, reserved: shadowTables, shadowTables };
  }
  const options = parseFts5Options(sql, tokens);
  const content = options.get('content');
  const keepsUnindexed =
    options.get('contentless_unindexed') === '1' &&
    tokens.some(
      (token, at) => nameOf(sql, token) === 'unindexed' && nameOf(sql, tokens[at - 1]) !== '',
    );
  const baseTables = shadowNames('config', 'data', 'idx');
  const shadowTables = [
    ...baseTables,
    ...(content === undefined || keepsUnindexed ? shadowNames('content') : []),
    ...(options.get('columnsize') === '0' ? [] : shadowNames('docsize')),
  ];
  const reserved = [...baseTables, ...shadowNames('content', 'docsize')];
  const contentRowid = options.get('content_rowid');
  const kind = {
    keepsTombstones: options.has('contentless_delete'),
    lacksLocales: keepsUnindexed && options.get('locale') === '1',
  };
  return { module, content, contentRowid, ...kind, reserved, shadowTables };
};
