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
export const splitSql = (sql: string): readonly SqlStatement[] => {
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
