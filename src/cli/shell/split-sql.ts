// Splits SQL text into statements like the sqlite3 shell. A semicolon ends a statement unless it is
// inside a string, a quoted name, a comment or a trigger body. Syntax is not validated.

/** A statement, without its semicolon and without comments before it. */
export interface SqlStatement {
  readonly text: string;
  /** The line on which it starts, counted from 1. */
  readonly line: number;
  /** Its first keyword in upper case; empty when it starts with something else. */
  readonly verb: string;
}

/** Matches one token. An unterminated token extends to the end of the text. */
const tokenPattern = new RegExp(
  [
    String.raw`\s+`,
    String.raw`--[^\n]*`,
    String.raw`/\*[\s\S]*?(?:\*/|$)`,
    "'[^']*(?:''[^']*)*(?:'|$)",
    '"[^"]*(?:""[^"]*)*(?:"|$)',
    '`[^`]*(?:``[^`]*)*(?:`|$)',
    String.raw`\[[^\]]*(?:\]|$)`,
    String.raw`[\p{L}\p{N}_$]+`,
    String.raw`[\s\S]`,
  ].join('|'),
  'gu',
);

const isBlank = (text: string): boolean => /^(?:\s|--|\/\*)/.test(text);

/** A trigger's body has semicolons of its own; it ends with `; END ;`. */
const startsTrigger = (words: readonly string[]): boolean =>
  /^(?:EXPLAIN (?:QUERY PLAN )?)?CREATE (?:TEMP |TEMPORARY )?TRIGGER\b/.test(words.join(' '));

/** Enough tokens to recognize EXPLAIN QUERY PLAN CREATE TEMP TRIGGER. */
const leadingWordsMax = 6;

/** The statements of a text, in order; empty ones are left out. */
export const splitSql = (sql: string): readonly SqlStatement[] => {
  const statements: SqlStatement[] = [];
  let start = -1;
  let line = 1;
  let startLine = 1;
  let words: string[] = [];
  /** The previous two tokens, ignoring whitespace and comments. */
  let last = '';
  let beforeLast = '';

  const endStatement = (end: number): void => {
    const text = start === -1 ? '' : sql.slice(start, end).trimEnd();
    const verb = /^[A-Z]+$/.test(words[0] ?? '') ? (words[0] ?? '') : '';
    if (text !== '') statements.push({ text, line: startLine, verb });
    start = -1;
    words = [];
    last = '';
    beforeLast = '';
  };

  for (const match of sql.matchAll(tokenPattern)) {
    const text = match[0];
    if (!isBlank(text)) {
      const inTrigger = startsTrigger(words);
      const isTerminator = text === ';' && (!inTrigger || (last === 'END' && beforeLast === ';'));
      if (isTerminator) endStatement(match.index);
      else {
        if (start === -1) {
          start = match.index;
          startLine = line;
        }
        if (words.length < leadingWordsMax) words.push(text.toUpperCase());
        beforeLast = last;
        last = text.toUpperCase();
      }
    }
    line += text.split('\n').length - 1;
  }
  endStatement(sql.length);
  return statements;
};

/** Whether the text has no unterminated statement, string, name or trigger. */
export const isComplete = (sql: string): boolean => {
  // The probe becomes a separate statement only if the text before it is complete.
  const probe = splitSql(`${sql}\nprobe`).at(-1);
  return probe?.text === 'probe';
};

/** The tokens of a statement, without whitespace and comments. */
export const tokensOf = (sql: string): readonly string[] =>
  (sql.match(tokenPattern) ?? []).filter((text) => !isBlank(text));
