// What the earlier statements of a request have done to its connection, assuming that each
// succeeds. The writer stops a request where that assumption fails (see `affectsAuthorization`).

import { isPragmaOn } from '#db/sql/pragmas.ts';
import { tableQueryOf } from '#db/sql/schema-rules.ts';
import { isSchemaEdit } from '#db/sql/statement-class.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf } from '#db/sql/tokenizer.ts';

/** Values of the request-scoped pragmas, by name. A missing one is off. */
export type Settings = Readonly<Record<string, boolean>>;

/** A DDL statement, and the settings that decide what ALTER TABLE rewrites. */
export interface SchemaChange {
  readonly text: string;
  readonly settings: Settings;
}

interface Savepoint {
  /** Undefined for BEGIN. */
  readonly name: string | undefined;
  /** Number of schema changes that were made before it. */
  readonly changes: number;
}

export interface RequestState {
  /** DDL that has run and has not been rolled back. */
  readonly changes: readonly SchemaChange[];
  /** Outermost first. */
  readonly savepoints: readonly Savepoint[];
  /** A step of a held transaction, where BEGIN, COMMIT and a plain ROLLBACK fail. */
  readonly isHeld: boolean;
  /** A rollback does not restore these. */
  readonly settings: Settings;
}

export const initialState = (foreignKeys: boolean, isHeld: boolean): RequestState => ({
  changes: [],
  savepoints: [],
  isHeld,
  settings: { ['foreign_keys']: foreignKeys },
});

/** The statement as it runs on a database without rows. */
export const changeOf = (parsed: ParsedStatement, { settings }: RequestState): SchemaChange => ({
  text: tableQueryOf(parsed)?.withoutRows ?? parsed.text,
  settings,
});

/** The state after a statement, or SQLite's error for misplaced transaction control. */
export const stateAfter = (state: RequestState, parsed: ParsedStatement): RequestState | string => {
  const { pragma, access } = parsed;
  if (pragma !== undefined) {
    if (pragma.treatment !== 'request') return state;
    const value = isPragmaOn(pragma.argument ?? '');
    return { ...state, settings: { ...state.settings, [pragma.name]: value } };
  }
  if (isSchemaEdit(parsed)) return state;
  if (access === 'schema')
    return { ...state, changes: [...state.changes, changeOf(parsed, state)] };
  return access === 'connection' ? afterTransactionControl(state, parsed) : state;
};

const afterTransactionControl = (
  state: RequestState,
  { verb, text, tokens }: ParsedStatement,
): RequestState | string => {
  const { changes, savepoints } = state;
  const isNamed =
    verb === 'SAVEPOINT' ||
    verb === 'RELEASE' ||
    tokens.some((token) => keywordOf(text, token) === 'TO');
  const name = isNamed ? nameOf(text, tokens.at(-1)) : undefined;
  if (state.isHeld && !isNamed) return `${verb} is not allowed in an interactive transaction`;
  if (verb === 'BEGIN' && savepoints.length > 0) {
    return 'cannot start a transaction within a transaction';
  }
  if (verb === 'BEGIN' || verb === 'SAVEPOINT') {
    return { ...state, savepoints: [...savepoints, { name, changes: changes.length }] };
  }
  const at = isNamed ? savepoints.findLastIndex((savepoint) => savepoint.name === name) : 0;
  const target = savepoints[at];
  if (target === undefined && state.isHeld) {
    // The prefix omits the savepoints that precede all DDL. If this is not one of them either, the
    // statement fails, and the writer runs nothing that was authorized after it.
    return { ...state, changes: verb === 'ROLLBACK' ? [] : changes, savepoints: [] };
  }
  if (target === undefined) {
    const action = verb === 'ROLLBACK' ? 'rollback' : 'commit';
    return isNamed ? `no such savepoint: ${name}` : `cannot ${action} - no transaction is active`;
  }
  if (verb !== 'ROLLBACK') return { ...state, savepoints: savepoints.slice(0, at) };
  return {
    ...state,
    changes: changes.slice(0, target.changes),
    savepoints: savepoints.slice(0, isNamed ? at + 1 : 0),
  };
};
