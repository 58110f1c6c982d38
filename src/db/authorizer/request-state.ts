// What the earlier statements of a request have done to its connection, assuming that each
// succeeds. The writer stops a request where that assumption fails (see `affectsAuthorization`).

import { isPragmaOn } from '#db/sql/pragmas.ts';
import { tableQueryOf } from '#db/sql/schema-rules.ts';
import { isSchemaEdit } from '#db/sql/statement-class.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { type Control, controlFrom, followControl } from '#db/sql/transaction-levels.ts';

/** Values of the request-scoped pragmas, by name. A missing one is off. */
export type Settings = Readonly<Record<string, boolean>>;

/** A DDL statement, and the settings that decide what ALTER TABLE rewrites. */
export interface SchemaChange {
  readonly text: string;
  readonly settings: Settings;
}

/** An open BEGIN or SAVEPOINT. */
interface Savepoint extends Control {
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
  /** A pragma has asked for foreign keys, or turned them off. */
  readonly hasChosenKeys?: boolean;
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
    const settings = { ...state.settings, [pragma.name]: value };
    return { ...state, settings, ...(pragma.name === 'foreign_keys' && { hasChosenKeys: true }) };
  }
  if (isSchemaEdit(parsed)) return state;
  if (access === 'schema')
    return { ...state, changes: [...state.changes, changeOf(parsed, state)] };
  return access === 'connection' ? afterTransactionControl(state, parsed) : state;
};

const afterTransactionControl = (
  state: RequestState,
  { text, tokens }: ParsedStatement,
): RequestState | string => {
  const { changes, isHeld } = state;
  const { verb, name } = controlFrom(text, tokens);
  if (isHeld && name === undefined) return `${verb} is not allowed in an interactive transaction`;
  const savepoints = [...state.savepoints];
  const error = followControl(savepoints, { verb, name, changes: changes.length });
  if (error !== undefined && isHeld) {
    // The prefix omits the savepoints that precede all DDL. If this is not one of them either, the
    // statement fails, and the writer runs nothing that was authorized after it.
    return { ...state, changes: verb === 'ROLLBACK' ? [] : changes, savepoints: [] };
  }
  if (error !== undefined) return error;
  if (verb !== 'ROLLBACK') return { ...state, savepoints };
  const target = name === undefined ? state.savepoints[0] : savepoints.at(-1);
  return { ...state, changes: changes.slice(0, target?.changes), savepoints };
};
