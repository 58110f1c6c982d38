// Splits SQL text into statements like the sqlite3 shell. Syntax is not validated.
import { endsStatement } from './statement-text.ts';
import { tokensOf } from './tokenizer.ts';

/** A statement, without its semicolon and without comments before it. */
export interface SqlStatement {
  readonly text: string;
  /** Its offset in the whole text. */
  readonly start: number;
}

/** The statements of a text, in order; empty ones are left out. */
export const splitScript = (sql: string): readonly SqlStatement[] => {
  // An unterminated comment is an illegal token to the server, but a comment to the shell.
  const tokens = tokensOf(sql).filter(({ start }) => !sql.startsWith('/*', start));
  const statements: SqlStatement[] = [];
  for (let from = 0, at = 0; at <= tokens.length; at++) {
    if (at < tokens.length && !endsStatement(sql, tokens, from, at)) continue;
    const start = tokens[from]?.start ?? sql.length;
    if (at > from) statements.push({ text: sql.slice(start, tokens[at]?.start).trimEnd(), start });
    from = at + 1;
  }
  return statements;
};

/**
 * Turns the `sql` of a row of sqlite_schema into exactly one statement of a script, with a
 * semicolon and a line break. If a shell saw its end elsewhere, the author of the schema could make
 * it run text as a dot command.
 */
export const scriptStatementOf = (stored: string): string => {
  // Nothing after a NUL or the first statement is part of the definition.
  const sql = splitScript(stored.replace(/\0.*/s, ''))[0]?.text ?? '';
  // A comment at the end, even an unterminated one, would swallow the semicolon.
  const tokens = tokensOf(sql).filter(({ start }) => !sql.startsWith('/*', start));
  const parts = tokens.map(({ start, end }, at) => {
    const before = sql.slice(tokens[at - 1]?.end ?? start, start);
    const after = sql.slice(end, tokens[at + 1]?.start ?? end);
    const text = sql.slice(start, end);
    // sqlite3 takes a line with only "go" or "/" for a semicolon, unless a comment comes first.
    const isTerminator = /^(?:go|\/)$/i.test(text) && before.includes('\n') && after.includes('\n');
    return `${before}${isTerminator ? '/**/' : ''}${text}`;
  });
  return `${parts.join('')};\n`;
};

/**
 * Reduces whole lines to the few tokens that decide where their last statement ends. Lines that
 * follow can be appended to the outline in place of the text, so each is scanned only once.
 *
 * @returns nothing if there is no unterminated statement, string, name, comment or trigger
 */
export const outlineOf = (lines: string): string => {
  const tokens = tokensOf(lines);
  let from = 0;
  for (let at = 0; at < tokens.length; at++)
    if (endsStatement(lines, tokens, from, at)) from = at + 1;
  // Six tokens show whether it is a trigger, which ends with "; END ;".
  return [...tokens.slice(from, from + 6), ...tokens.slice(Math.max(from + 6, tokens.length - 3))]
    .map(({ kind, start, end }) => {
      const text = lines.slice(start, Math.min(end, start + 'TEMPORARY_'.length));
      if (end === lines.length) return `${/^\/\*|^x?./i.exec(text)?.[0]} `;
      return kind === 'word' || kind === 'semicolon' ? `${text} ` : '0 ';
    })
    .join('');
};
