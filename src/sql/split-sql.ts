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

/** Whether the text has no unterminated statement, string, name or trigger. */
export const isComplete = (sql: string): boolean =>
  // The probe becomes a separate statement only if the text before it is complete.
  splitSql(`${sql}\nprobe`).at(-1)?.text === 'probe';
