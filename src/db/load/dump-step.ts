// What one statement of a dump asks for, from its tokens alone: an allow-list of the forms that
// Stockade, rqlite and sqlite3 write. A dump is untrusted, and what is not listed never reaches
// SQLite. No PRAGMA of a dump is run, not even those that are allowed to stand in it.
import { selectedText } from '#db/schema-rules.ts';
import { type Piece, takeSentApart } from '#db/statement-text.ts';
import { keywordOf, type TokenKind } from '#db/tokenizer.ts';
import { dumpStatementTokensMax } from '#limits.ts';
import {
  counterTexts,
  isSetting,
  isStatistics,
  makesCounters,
  name,
  runsOn,
  tableAt,
  word,
  writesSchema,
} from './split-dump.ts';

/** A virtual table as the schema has it. */
export interface VirtualRow {
  /** As it is written, without quotes. */
  readonly name: string;
  readonly sql: string;
}

/** What to do for a statement. */
export type DumpStep =
  | { readonly kind: 'begin' | 'commit' | 'nothing' }
  /** `table`: the name of an ordinary table in lower case, else empty. */
  | { readonly kind: 'create'; readonly text: string; readonly table: string }
  /** `bare`: only its row of the schema; its shadow tables are in the dump. */
  | { readonly kind: 'virtual'; readonly row: VirtualRow; readonly bare: boolean }
  /** `refill`: a full-text index is filled from its content, behind the COMMIT. */
  | { readonly kind: 'rows' | 'refill'; readonly text: string }
  | { readonly kind: 'counter'; readonly texts: readonly string[] }
  | { readonly kind: 'refused'; readonly reason: string };

const refused = (reason: string): DumpStep => ({ kind: 'refused', reason });
const foreign = (what: string): DumpStep => refused(`no dump holds ${what}`);

const raw = ({ text, tokens }: Piece, at: number): string =>
  text.slice(tokens[at]?.start ?? 0, tokens[at]?.end ?? 0);

const unquoted = (written: string): string => {
  const quote = written.charAt(0);
  if (quote === '[') return written.slice(1, -1);
  return `'"\``.includes(quote) ? written.slice(1, -1).replaceAll(quote + quote, quote) : written;
};

const createStep = (piece: Piece): DumpStep => {
  const { text } = piece;
  const what = word(piece, 1);
  if (what === 'VIRTUAL') {
    const at = tableAt(piece, 2);
    if (word(piece, at + 1) !== 'USING') return foreign('such a virtual table');
    return { kind: 'virtual', row: { name: unquoted(raw(piece, at)), sql: text }, bare: false };
  }
  if (what !== 'TABLE') return { kind: 'create', text, table: '' };
  if (selectedText(piece) !== undefined) return foreign('CREATE TABLE AS');
  if (makesCounters(piece)) return { kind: 'nothing' };
  return { kind: 'create', text, table: name(piece, tableAt(piece, 1)) };
};

const schemaRowForm = /^\(type,name,tbl_name,rootpage,sql\)VALUES\('table',/;
const schemaRowTokens = 26;

/** Only the CREATE of the virtual table is taken from it. */
const schemaRowStep = (piece: Piece): DumpStep => {
  const other = foreign('a change of the schema table that is no virtual table');
  if (piece.tokens.length !== schemaRowTokens) return other;
  const parts = piece.tokens.map((_, at) => raw(piece, at));
  const sqlAt = schemaRowTokens - 2;
  if (!schemaRowForm.test(parts.slice(3).join('')) || piece.tokens[sqlAt]?.kind !== 'string') {
    return other;
  }
  const sql = unquoted(raw(piece, sqlAt));
  // The tokens of this text were not counted by the reader.
  if (sql.length > dumpStatementTokensMax || !/^CREATE VIRTUAL TABLE /i.test(sql)) return other;
  const step = dumpStepFrom(sql);
  return step.kind === 'virtual' ? { ...step, bare: true } : step;
};

const valueKinds = new Set<TokenKind>([
  'string',
  'blob',
  'number',
  'open',
  'close',
  'comma',
  'operator',
]);
/** What dumps wrap around texts with line breaks or NUL. */
const valueWords = new Set(['NULL', 'CAST', 'AS', 'TEXT', 'REPLACE', 'CHAR', 'UNISTR']);
const columnKinds = new Set<TokenKind>(['word', 'name', 'string', 'comma']);

const insertStep = (piece: Piece): DumpStep => {
  const { text, tokens } = piece;
  const table = name(piece, 2);
  if (writesSchema(piece)) return schemaRowStep(piece);
  const other = foreign('an INSERT of other than plain values');
  const close = tokens[3]?.kind === 'open' ? tokens.findIndex(({ kind }) => kind === 'close') : 2;
  const columns = tokens.slice(4, close);
  if (table.startsWith('sqlite_') || !columns.every(({ kind }) => columnKinds.has(kind))) {
    return other;
  }
  if (word(piece, close + 1) === 'SELECT') {
    const list = text.slice(tokens[3]?.end, tokens[close]?.start);
    const refill = `INSERT INTO ${raw(piece, 2)}(${list}) SELECT ${list} FROM ${raw(piece, 2)}`;
    return text === refill ? { kind: 'refill', text } : other;
  }
  const plain = tokens
    .slice(close + 2)
    .every((token) => valueKinds.has(token.kind) || valueWords.has(keywordOf(text, token)));
  return word(piece, close + 1) === 'VALUES' && plain ? { kind: 'rows', text } : other;
};

const stepOf = (piece: Piece): DumpStep => {
  const first = word(piece, 0);
  if (piece.explained || first === 'WITH') return foreign(first);
  if (runsOn(piece)) return refused(`a semicolon is missing behind ${first}`);
  if (first === 'BEGIN') return { kind: 'begin' };
  if (first === 'COMMIT' || first === 'END') return { kind: 'commit' };
  if (first === 'ROLLBACK') return refused('it is rolled back: whoever wrote it met an error');
  if (isSetting(piece) || isStatistics(piece)) return { kind: 'nothing' };
  const texts = counterTexts(piece);
  if (texts !== undefined) return { kind: 'counter', texts };
  const inserts = first === 'INSERT' && word(piece, 1) === 'INTO' && name(piece, 2) !== '';
  if (first !== 'CREATE' && !inserts) return foreign(`such a statement: ${first.slice(0, 20)}`);
  if (piece.refusal !== undefined) return refused(piece.refusal.reason);
  return inserts ? insertStep(piece) : createStep(piece);
};

/** The step for the text of one statement. */
export const dumpStepFrom = (text: string): DumpStep => {
  const { pieces, refusal } = takeSentApart(text);
  if (refusal !== undefined) return refused(refusal.reason);
  const [piece] = pieces;
  return piece === undefined || pieces.length > 1
    ? foreign('two statements in one')
    : stepOf(piece);
};
