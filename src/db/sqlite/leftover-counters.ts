// Whether a command could see what last_insert_rowid() and changes() were left at by whatever ran
// before it, which differs between replicas. Setting them again costs as much as a small write, so
// it is done only then. Letters decide, wherever they stand: a false alarm costs a little speed.

import type { ParsedStatement } from '#sql/statement-text.ts';
import { nameOf } from '#sql/tokenizer.ts';
import { type Engine, noBindings } from './connection.ts';
import type { SchemaObject } from './schema-objects.ts';

/** By its first word: behind WITH, a table named `replace` is taken for the verb. */
const plainStart = /^\s*(?:insert|replace|update|delete)\s/i;

/** It asks for them, or is an INSERT that may change rows without setting an id: an upsert. */
const inStatement = /changes|last_insert_rowid|conflict/i;

/** The same of triggers, views and defaults; and of what takes rows without a rowid. */
const inSchema = /changes|last_insert_rowid|without|instead|virtual/i;

const usersObjects = "SELECT sql FROM sqlite_schema WHERE substr(name, 1, 10) <> '_stockade_'";

/** Whether a statement could, whatever the schema. */
export const statementSeesCounters = ({ text }: ParsedStatement): boolean =>
  !plainStart.test(text) || inStatement.test(text);

/** Whether its own text calls a function of this name. */
const statementCalls = ({ text, tokens }: ParsedStatement, name: string): boolean =>
  tokens.some((token, at) => tokens[at + 1]?.kind === 'open' && nameOf(text, token) === name);

/** Whether its own text asks for one of them. */
export const statementCallsCounters = (parsed: ParsedStatement): boolean =>
  inStatement.test(parsed.text) &&
  (statementCalls(parsed, 'changes') || statementCalls(parsed, 'last_insert_rowid'));

/** Whether any statement could, once the schema has this object. */
export const objectSeesCounters = ({ sql }: SchemaObject): boolean => inSchema.test(sql);

/** Whether any statement could under the present schema. */
export const schemaSeesCounters = (engine: Engine): boolean =>
  engine
    .prepare(usersObjects)
    .all(noBindings, false)
    .some(([sql]) => inSchema.test(String(sql)));
