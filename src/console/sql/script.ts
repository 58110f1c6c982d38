// The statements of a script: their text, what they do, and which writes a rollback undoes.
import { classify, isDataChange } from '#db/sql/statement-class.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import {
  changesResults,
  isChange,
  isSetting,
  type Role,
  unusedSettingRefusal,
  unusedSettings,
} from '#db/sql/unused-state.ts';

export type StatementKind =
  /** `other` is BEGIN, ROLLBACK, or a pragma for the connection. */
  | { readonly kind: 'read' | 'other' }
  | { readonly kind: 'write'; readonly countsRows: boolean }
  /** `text` has no comments, because the server looks up only a short COMMIT after a failure. */
  | { readonly kind: 'commit'; readonly text: string }
  | { readonly kind: 'savepoint' | 'release' | 'rollback-to'; readonly name: string };

/** Whether the end of `text` is in a comment or a string. */
export const endsInProse = (text: string): boolean => {
  const last = tokensOf(`${text} x`).at(-1);
  if (last === undefined || last.start === text.length + 1) return last === undefined;
  // An unfinished name in quotes is an illegal token.
  return last.kind !== 'illegal' || !/["`]/.test(text.charAt(last.start));
};

/** The same statement without comments or control characters, to be pasted into a terminal. */
export const onOneLine = (sql: string): string =>
  tokensOf(sql)
    .map(({ kind, start, end }, at, tokens) => {
      const gap = at === 0 || tokens[at - 1]?.end === start ? '' : ' ';
      const text = sql.slice(start, end);
      if (kind !== 'string' || !/\p{Cc}/u.test(text)) return gap + text;
      const parts = text.replaceAll(/\p{Cc}/gu, (sign) => `' || char(${sign.charCodeAt(0)}) || '`);
      return `${gap}(${parts})`;
    })
    .join('');

/** An unterminated comment is an illegal token. */
const codeTokensOf = (sql: string) =>
  tokensOf(sql).filter(({ start }) => !sql.startsWith('/*', start));

/** Whether SQL has a clause with which a failed statement keeps its earlier changes. */
export const hasFailClause = (sql: string): boolean =>
  tokensOf(sql).some(
    (token, at, tokens) =>
      keywordOf(sql, token) === 'FAIL' &&
      /^(?:OR|CONFLICT|RAISE)$/.test(
        keywordOf(sql, tokens[at - (tokens[at - 1]?.kind === 'open' ? 2 : 1)]),
      ),
  );

const namesIn = (sql: string): readonly string[] =>
  tokensOf(sql).map((token) => nameOf(sql, token));

const parentsIn = (sql: string): readonly string[] =>
  tokensOf(sql).flatMap((token, at, tokens) =>
    keywordOf(sql, token) === 'REFERENCES' ? nameOf(sql, tokens[at + 1]) : [],
  );

/** Selects the rows for {@link reachesFailClause}. */
export const failSchemaSql =
  "SELECT type, lower(tbl_name), sql FROM sqlite_schema WHERE type = 'trigger' OR sql LIKE '%fail%' OR sql LIKE '%references%'";

/**
 * Whether a write can reach a table or a trigger that has such a clause, also through triggers and
 * foreign keys. Any name counts as a table that is written, so it errs towards yes.
 */
export const reachesFailClause = (
  sql: string,
  schema: readonly (readonly unknown[])[],
): boolean => {
  const objects = schema.map(([type, table, definition]) => ({
    isTrigger: type === 'trigger',
    table: String(table),
    definition: String(definition),
    parents: parentsIn(String(definition)),
  }));
  const reached = new Set(namesIn(sql));
  // The loop also visits the names that it adds.
  for (const name of reached) {
    for (const { isTrigger, table, definition, parents } of objects) {
      if (parents.includes(name)) reached.add(table);
      if (table !== name) continue;
      if (hasFailClause(definition)) return true;
      if (isTrigger) for (const other of namesIn(definition)) reached.add(other);
    }
  }
  return false;
};

const roleOf = (sql: string): Role => {
  const { access, pragma } = classify(sql, codeTokensOf(sql));
  if (pragma !== undefined && isSetting(pragma)) return pragma;
  return access === 'connection' ? 'control' : 'use';
};

/**
 * Why a script may not run, if it sets a pragma that none of its statements uses. The server has
 * this rule too, but gets the statements one by one, and so cannot know which is the last.
 */
export const refuseUnusedPragma = (statements: readonly string[]): string | undefined => {
  const pragma = unusedSettings(statements.map(roleOf)).find((one) =>
    isChange(one, ['foreign_keys']),
  );
  if (pragma === undefined) return undefined;
  const { reason, hint } = unusedSettingRefusal(pragma, 'request');
  return changesResults(pragma.name)
    ? `Nothing ran. ${reason}; ${hint}.`
    : `Nothing ran. PRAGMA ${pragma.name} lasts for one run, so it would have no effect. Run it together with the statements that need it, before them.`;
};

export const kindOf = (sql: string): StatementKind => {
  const tokens = codeTokensOf(sql);
  const { access, verb } = classify(sql, tokens);
  if (access === 'read' && verb !== 'VACUUM') return { kind: 'read' };
  if (access !== 'connection') return { kind: 'write', countsRows: isDataChange(verb) };
  if (verb === 'COMMIT' || verb === 'END')
    return {
      kind: 'commit',
      text: tokens.map(({ start, end }) => sql.slice(start, end)).join(' '),
    };
  const name = nameOf(sql, tokens.at(-1));
  if (verb === 'SAVEPOINT') return { kind: 'savepoint', name };
  if (verb === 'RELEASE') return { kind: 'release', name };
  const isPartial = verb === 'ROLLBACK' && tokens.some((token) => keywordOf(sql, token) === 'TO');
  return isPartial ? { kind: 'rollback-to', name } : { kind: 'other' };
};

/** The writes of an open transaction, by their positions in the script. */
export class PendingWrites {
  readonly #writes: number[] = [];
  readonly #savepoints: { readonly name: string; readonly writeCount: number }[] = [];

  /** Notes a statement that has succeeded in the transaction. Returns the writes that it undid. */
  add(statement: StatementKind, position: number): readonly number[] {
    if (statement.kind === 'write') this.#writes.push(position);
    if (!('name' in statement)) return [];
    const { kind, name } = statement;
    if (kind === 'savepoint') {
      this.#savepoints.push({ name, writeCount: this.#writes.length });
      return [];
    }
    const at = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
    const { writeCount = this.#writes.length } = this.#savepoints[at] ?? {};
    // ROLLBACK TO keeps its savepoint.
    this.#savepoints.splice(kind === 'release' ? at : at + 1);
    return kind === 'release' ? [] : this.#writes.splice(writeCount);
  }

  /** Ends the transaction, and returns its writes. */
  take(): readonly number[] {
    this.#savepoints.length = 0;
    return this.#writes.splice(0);
  }
}
