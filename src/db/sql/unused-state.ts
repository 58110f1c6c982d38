// Finds a pragma or a TEMP object that ends with its connection before any statement has used it.
// Its client expects it to hold for later requests, so a success would be wrong.

import { isPragmaOn, type Pragma } from './pragmas.ts';
import type { Refusal } from './statement-class.ts';
import type { ParsedStatement, StatementText } from './statement-text.ts';
import { keywordOf, nameOf } from './tokenizer.ts';

/** The pragmas that the server fixes although they do more than tune, and whether they are on. */
const fixedValues: ReadonlyMap<string, boolean> = new Map([
  ['count_changes', false],
  ['full_column_names', false],
  ['reverse_unordered_selects', false],
  ['short_column_names', true],
]);

/** Whether a pragma that the server ignores would change results in SQLite. */
export const changesResults = (name: string): boolean => fixedValues.has(name);

/** Whether a pragma only sets something for the connection, even if that merely tunes it. */
export const isSetting = ({ argument, treatment }: Pragma): boolean =>
  argument !== undefined && (treatment === 'request' || treatment === 'ignored');

/** Whether a setting changes what statements do, given the request-scoped pragmas that are on. */
export const isChange = (
  { name, argument = '', treatment }: Pragma,
  on: readonly string[],
): boolean => {
  const value = treatment === 'request' ? on.includes(name) : fixedValues.get(name);
  return value !== undefined && value !== isPragmaOn(argument);
};

/** A setting, a statement that might use one, or transaction control, which does not. */
export type Role = Pragma | 'use' | 'control';

/** The settings that nothing uses. One that only undoes an earlier one does not count. */
export const unusedSettings = (roles: readonly Role[]): readonly Pragma[] => {
  const lastUse = roles.lastIndexOf('use');
  const settingsIn = (part: readonly Role[]) => part.filter((role) => typeof role !== 'string');
  const used = new Set(settingsIn(roles.slice(0, lastUse + 1)).map(({ name }) => name));
  // This one ends with the transaction in SQLite too.
  if (lastUse >= 0) used.add('defer_foreign_keys');
  const latest = new Map(settingsIn(roles.slice(lastUse + 1)).map((one) => [one.name, one]));
  return [...latest.values()].filter(({ name }) => !used.has(name));
};

/** Why a script or a stream may not set `foreign_keys` where SQLite would ignore it. */
export const ignoredKeysReason =
  'SQLite ignores PRAGMA foreign_keys inside a transaction; move it outside, or remove it';

/** `scope` is what ends. */
export const unusedSettingRefusal = ({ name }: Pragma, scope: 'request' | 'stream'): Refusal =>
  changesResults(name)
    ? { reason: `PRAGMA ${name} has a fixed value on this server`, hint: 'remove it' }
    : {
        reason: `PRAGMA ${name} ends with its ${scope}, so it would have no effect`,
        hint: `send it in one ${scope} with the statements that need it, before them`,
      };

const unusedTemporaryRefusal: Refusal = {
  reason: 'a TEMP object ends with its request or transaction, so it would have no effect',
  hint: 'create an ordinary one, or send it in one request or transaction with the statements that need it',
};

/** Whether a statement is a CREATE with TEMP, or with the schema `temp` before the new name. */
export const isTemporaryCreate = ({
  text,
  tokens,
}: Pick<ParsedStatement, 'text' | 'tokens'>): boolean => {
  if (keywordOf(text, tokens[0]) !== 'CREATE') return false;
  const words = tokens.slice(0, 7).map((token) => keywordOf(text, token));
  const nameAt = (words[1] === 'UNIQUE' ? 3 : 2) + (words.includes('EXISTS') ? 3 : 0);
  const isInTemp = nameOf(text, tokens[nameAt]) === 'temp' && tokens[nameAt + 1]?.kind === 'dot';
  return isInTemp || words[1] === 'TEMP' || words[1] === 'TEMPORARY';
};

const roleOf = ({ pragma, access }: ParsedStatement): Role => {
  if (pragma !== undefined && isSetting(pragma)) return pragma;
  return access === 'connection' ? 'control' : 'use';
};

/** Why the texts of a request may not run. See `AuthorizationOptions.ending`. */
export const refuseUnusedState = (
  texts: readonly StatementText[],
  ending: 'connection' | 'temporary',
  foreignKeys: boolean,
): Refusal | undefined => {
  const statements = texts.flatMap((text) => text.statements);
  const last = statements.findLast((parsed) => roleOf(parsed) === 'use');
  const refusal =
    last !== undefined && isTemporaryCreate(last) ? unusedTemporaryRefusal : undefined;
  if (ending === 'temporary') return refusal;
  const on = foreignKeys ? ['foreign_keys'] : [];
  const setting = unusedSettings(statements.map(roleOf)).find((pragma) => isChange(pragma, on));
  const found = refusal ?? (setting && unusedSettingRefusal(setting, 'request'));
  return found && { ...found, hint: `${found.hint} (compat.rqlite accepts it, without effect)` };
};
