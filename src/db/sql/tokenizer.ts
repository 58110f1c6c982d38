// Tokenizes SQL by the rules of SQLite's tokenize.c. The two must agree on white space, comments,
// names and literals, or the statement that is authorized is not the one that runs. Where they
// differ, this one produces an `illegal` token.
import { asKeyword, foldCase } from './names.ts';

/** What a token is. `word` is unquoted (keyword or name), `name` is quoted with ", ` or []. */
export type TokenKind =
  | 'word'
  | 'name'
  | 'string'
  | 'blob'
  | 'number'
  | 'parameter'
  | 'semicolon'
  | 'open'
  | 'close'
  | 'comma'
  | 'dot'
  | 'operator'
  | 'illegal';

/** A token and its position in the text, as UTF-16 offsets. */
export interface Token {
  readonly kind: TokenKind;
  readonly start: number;
  readonly end: number;
}

const isDigit = (code: number): boolean => code >= 0x30 && code <= 0x39;

/** SQLite's IdChar: letters, digits, underscore, dollar and everything beyond ASCII. */
const isNameCode = (code: number): boolean =>
  (code >= 0x61 && code <= 0x7a) ||
  (code >= 0x41 && code <= 0x5a) ||
  isDigit(code) ||
  code === 0x5f ||
  code === 0x24 ||
  code >= 0x80;

/** Space, tab, newline, form feed, carriage return and byte order mark; not the vertical tab. */
const isSpace = (code: number): boolean =>
  code === 0x20 || code === 0xfeff || (code >= 0x09 && code <= 0x0d && code !== 0x0b);

const namePattern = /[\w$\x80-\uffff]*/y;

const nameEnd = (text: string, from: number): number => {
  namePattern.lastIndex = from;
  return namePattern.test(text) ? namePattern.lastIndex : from;
};

/**
 * The offset after all consecutive matches of a sticky pattern. Over megabytes that is several
 * times faster than a loop. A pattern must bound its repetitions, because each takes stack.
 */
const skipMatches = (pattern: RegExp, text: string, from: number): number => {
  let at = from;
  pattern.lastIndex = from;
  while (pattern.test(text)) at = pattern.lastIndex;
  return at;
};

const quotedContent = {
  "'": /(?:''|[^']+){1,1024}/y,
  '"': /(?:""|[^"]+){1,1024}/y,
  '`': /(?:``|[^`]+){1,1024}/y,
};

const quotedToken = (text: string, start: number, content: RegExp, kind: TokenKind): Token => {
  const end = skipMatches(content, text, start + 1) + 1;
  return end > text.length ? { kind: 'illegal', start, end: text.length } : { kind, start, end };
};

const numberPattern =
  /(?:0[xX][0-9a-fA-F]+(?:_[0-9a-fA-F]+)*|(?:\d+(?:_\d+)*)?(?:\.(?:\d+(?:_\d+)*)?)?(?:[eE][+-]?\d+(?:_\d+)*)?)/y;

const numberToken = (text: string, start: number): Token => {
  numberPattern.lastIndex = start;
  numberPattern.test(text);
  const end = numberPattern.lastIndex;
  // `12abc` is one unrecognised token for SQLite, not a number and a name.
  if (end < text.length && isNameCode(text.charCodeAt(end))) {
    return { kind: 'illegal', start, end: nameEnd(text, end) };
  }
  return { kind: 'number', start, end };
};

/** `?`, `?12`, `:name`, `@name`, `$name`; SQLite's TCL forms `$a::b(c)` are refused as illegal. */
const parameterToken = (text: string, start: number): Token => {
  if (text[start] === '?') {
    let end = start + 1;
    while (isDigit(text.charCodeAt(end))) end += 1;
    return { kind: 'parameter', start, end };
  }
  const end = nameEnd(text, start + 1);
  const tcl = text[end] === '(' || (text[end] === ':' && text[end + 1] === ':');
  return { kind: end === start + 1 || tcl ? 'illegal' : 'parameter', start, end };
};

const blobPattern = /[xX]'(?:[0-9a-fA-F]{2})*'/y;

const wordToken = (text: string, start: number): Token => {
  if (text[start + 1] === "'" && (text[start] === 'x' || text[start] === 'X')) {
    blobPattern.lastIndex = start;
    if (blobPattern.test(text)) return { kind: 'blob', start, end: blobPattern.lastIndex };
    return { kind: 'illegal', start, end: text.length };
  }
  return { kind: 'word', start, end: nameEnd(text, start) };
};

const punctuation: Readonly<Record<string, TokenKind>> = {
  ';': 'semicolon',
  '(': 'open',
  ')': 'close',
  ',': 'comma',
  '.': 'dot',
};
const operators = '-+*/%=<>!|&~';

const otherToken = (text: string, start: number): Token => {
  const character = text.charAt(start);
  const kind = punctuation[character] ?? (operators.includes(character) ? 'operator' : 'illegal');
  return { kind, start, end: start + 1 };
};

const blankPattern = /(?:\/\*.*?\*\/|--[^\n]*|[ \t\n\f\r\ufeff]+){1,1024}/sy;

/** The offset of the next token at or after `from`, skipping white space and comments. */
const skipBlank = (text: string, from: number): number => {
  let at = from;
  while (at < text.length && isSpace(text.charCodeAt(at))) at += 1;
  const next = text.charAt(at);
  return next === '-' || next === '/' ? skipMatches(blankPattern, text, at) : at;
};

const tokenAt = (text: string, start: number): Token => {
  const character = text.charAt(start);
  const code = text.charCodeAt(start);
  if (character === "'") return quotedToken(text, start, quotedContent[character], 'string');
  if (character === '"' || character === '`')
    return quotedToken(text, start, quotedContent[character], 'name');
  if (character === '[') {
    const end = text.indexOf(']', start);
    return end < 0
      ? { kind: 'illegal', start, end: text.length }
      : { kind: 'name', start, end: end + 1 };
  }
  if (isDigit(code) || (character === '.' && isDigit(text.charCodeAt(start + 1)))) {
    return numberToken(text, start);
  }
  if ('?:@$#'.includes(character)) return parameterToken(text, start);
  // An unterminated comment runs to the end of the text in SQLite; here it is illegal.
  if (character === '/' && text[start + 1] === '*') {
    return { kind: 'illegal', start, end: text.length };
  }
  return isNameCode(code) ? wordToken(text, start) : otherToken(text, start);
};

/** The first token at or after `from`, which must not be inside a token or a comment. */
export const tokenFrom = (text: string, from: number): Token | undefined => {
  const at = skipBlank(text, from);
  return at < text.length ? tokenAt(text, at) : undefined;
};

/** All tokens of `text`, without white space and comments, up to `countMax`. */
export const tokensOf = (text: string, countMax = Infinity): readonly Token[] => {
  const tokens: Token[] = [];
  for (let at = skipBlank(text, 0); at < text.length && tokens.length < countMax;) {
    const token = tokenAt(text, at);
    tokens.push(token);
    at = skipBlank(text, token.end);
  }
  return tokens;
};

/** The work of finding a token, for a `Pace`: one item, and one more for each 64 characters. */
export const itemsOfToken = ({ start, end }: Token): number => 1 + ((end - start) >> 6);

/** The tokens of a text, one at a time. */
export function* tokensIn(text: string): Generator<Token> {
  for (let token = tokenFrom(text, 0); token !== undefined; token = tokenFrom(text, token.end)) {
    // As in SQLite, a comment that is not closed runs to the end of the text.
    const isUnclosedComment = token.kind === 'illegal' && text.startsWith('/*', token.start);
    if (!isUnclosedComment) yield token;
  }
}

/** A word in upper case, as keywords are compared; empty for every other token. */
export const keywordOf = (text: string, token: Token | undefined): string =>
  token?.kind === 'word' ? asKeyword(text.slice(token.start, token.end)) : '';

/** A name without its quotes, in lower case; empty for tokens that name nothing. */
export const nameOf = (text: string, token: Token | undefined): string => {
  if (token === undefined) return '';
  const raw = text.slice(token.start, token.end);
  if (token.kind === 'word') return foldCase(raw);
  if (token.kind !== 'name' && token.kind !== 'string') return '';
  const quote = raw.charAt(0);
  const inner = raw.slice(1, -1);
  return foldCase(quote === '[' ? inner : inner.replaceAll(quote + quote, quote));
};
