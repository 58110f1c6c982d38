// A dump is thousands of `INSERT INTO t VALUES(1, 'a')`. Where the table computes nothing from the
// values, the guard says the same of all that have one form: so within a request it is asked once.
import type { Verdict } from '#command/verdict.ts';
import type { Instruction } from './explain.ts';
import { type Piece, type StatementText, touchesSchema } from './statement-text.ts';
import { keywordOf, type Token } from './tokenizer.ts';

/** Texts of a request below which it is not worth a look at the program. */
const textsMin = 8;

/** Of a text: longer ones seldom have the same form, and are near no bound below this. */
const charactersMax = 4096;

/** Forms that are kept at once. */
const formsMax = 4096;

/** They load, compare and store values; none calls a function, a trigger or a virtual table. */
const inert: ReadonlySet<string> = new Set(
  `Init Transaction Goto Halt HaltIfNull Noop Close OpenRead OpenWrite
  Integer Int64 Real String8 Blob Null SoftNull Copy SCopy IntCopy
  Affinity RealAffinity TypeCheck MustBeInt IsNull NotNull Eq Ne Lt Le Gt Ge
  NewRowid NotExists NoConflict Found MakeRecord Insert IdxInsert FkCounter FkIfZero
  Rewind Next Column Rowid AddImm MemMax`.split(/\s+/),
);

/** Names, up to `VALUES (`. */
const headForm = /^INSERT INTO n (?:\( n (?:, n )*\) )?VALUES \($/;

/** SQLite refuses some numbers by their value, but no decimal one. */
const decimal = /^[\d.]+(?:e[+-]?\d+)?$/i;

const wordOf = (text: string, token: Token): string => {
  const word = keywordOf(text, token);
  if (word === 'INSERT' || word === 'INTO' || word === 'VALUES') return word;
  return token.kind === 'word' || token.kind === 'name' ? 'n' : text.slice(token.start, token.end);
};

/** Which constants stand between the parentheses, and how long the longest is. */
const valuesForm = (text: string, tokens: readonly Token[]): string | undefined => {
  let [form, longest] = ['', 0];
  for (const { kind, start, end } of tokens) {
    const raw = text.slice(start, end);
    if (kind === 'string') longest = Math.max(longest, raw.replaceAll("''", "'").length - 2);
    else if (kind === 'blob') longest = Math.max(longest, (raw.length - 3) / 2);
    else if (kind === 'number' ? !decimal.test(raw) : !/^(?:,|-|null)$/i.test(raw)) return;
    form += kind.charAt(0);
  }
  // A minus makes an expression of all but a number.
  return /o[^n]|[^c]o|o$/.test(form) ? undefined : `${form} ${longest}`;
};

/** Equal for rows that differ in nothing but their constants; undefined for all else. */
const formOf = ({ text, tokens, refusal }: Piece): string | undefined => {
  if (refusal !== undefined || text.length > charactersMax) return undefined;
  // Behind this word the guard takes strings for names of tables, wherever it stands.
  if (/from/i.test(text)) return undefined;
  const open = tokens.findLastIndex(({ kind }) => kind === 'open');
  const head = tokens.slice(0, open + 1).map((token) => wordOf(text, token));
  if (tokens.at(-1)?.kind !== 'close' || !headForm.test(head.join(' '))) return undefined;
  const values = valuesForm(text, tokens.slice(open + 1, -1));
  return values === undefined ? undefined : `${text.slice(0, tokens[open]?.end)}${values}`;
};

/** The verdicts on the texts of one request, in order. `programOf` is asked of allowed ones. */
export const judgeAlikeOnce = (
  texts: readonly StatementText[],
  judge: (text: StatementText) => Verdict,
  programOf: (piece: Piece) => readonly Instruction[],
): readonly Verdict[] => {
  if (texts.length < textsMin) return texts.map(judge);
  // Null: each of this form is judged for itself.
  const known = new Map<string, Verdict | null>();
  return texts.map((text) => {
    const { pieces, refusal } = text;
    if (known.size >= formsMax || pieces.some(touchesSchema)) known.clear();
    const piece = refusal === undefined && pieces.length === 1 ? pieces[0] : undefined;
    const form = piece === undefined ? undefined : formOf(piece);
    if (piece === undefined || form === undefined) return judge(text);
    const before = known.get(form);
    if (before !== undefined) return before ?? judge(text);
    const verdict = judge(text);
    const holds =
      verdict.kind === 'allowed' &&
      verdict.instead === undefined &&
      programOf(piece).every(({ opcode }) => inert.has(opcode));
    known.set(form, holds ? verdict : null);
    return verdict;
  });
};
