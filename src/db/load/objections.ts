// Finds the objections to a load (protocol/load-objections.ts) in the schema that it would leave.

import { CodedError } from '#base/errors.ts';
import { refuseUnlistedNames } from '#db/authorizer/extension-rules.ts';
import type { SchemaChange } from '#db/authorizer/request-state.ts';
import { isPragmaOn } from '#db/sql/pragmas.ts';
import { parseUserText } from '#db/sql/statement-text.ts';
import { keywordOf } from '#db/sql/tokenizer.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import { type Objection, type ObjectionKind, objectionKinds } from '#protocol/load-objections.ts';
import { findBrokenKeys, openSchema } from './broken-keys.ts';
import { findPythonPatterns } from './django-schema.ts';
import { interpretScript, type ScriptState } from './interpret-script.ts';
import { leadingKeywords, leadingTokens, type ScriptStatement } from './read-script.ts';

/** A schema in a cluster. */
export interface ClusterSchema {
  readonly objects: readonly SchemaObject[];
  /** The cluster's `db.foreignKeys`. */
  readonly foreignKeys: boolean;
}

const finders: Readonly<Record<ObjectionKind, (schema: ClusterSchema) => readonly string[]>> = {
  'broken-keys': ({ objects, foreignKeys }) => (foreignKeys ? findBrokenKeys(objects) : []),
  'python-patterns': ({ objects }) => findPythonPatterns(objects),
};

/**
 * @param before the objects to which SQL text has added. Their faults do not count.
 * @param replaced those that the load replaces. Their patterns have our meaning already, so a
 *   backup of this cluster changes none.
 */
export const findObjections = (
  schema: ClusterSchema,
  before: readonly SchemaObject[] = [],
  replaced = before,
): readonly Objection[] =>
  objectionKinds.flatMap((kind) => {
    const all = finders[kind](schema);
    if (all.length === 0) return [];
    const objects = kind === 'python-patterns' ? replaced : before;
    const known = new Set(finders[kind]({ ...schema, objects }));
    const findings = all.filter((finding) => !known.has(finding));
    return findings.length === 0 ? [] : { kind, findings };
  });

/**
 * The objections to SQL text that will run as a write, from a trial of its changes of the schema.
 * None if that trial fails, because the write then fails with a better error.
 */
export const foreseeObjections = (
  script: Iterable<ScriptStatement>,
  schema: ClusterSchema,
): readonly Objection[] => {
  const changes = schemaChangesOf(script, schema.foreignKeys);
  // The text is not authorized yet, so it may call only what is listed.
  if (changes.length === 0 || changes.some(({ text }) => refuseUnlistedNames(text))) return [];
  using stack = new DisposableStack();
  const database = stack.adopt(openSchema(schema.objects), (opened) => opened.close());
  if (database.moveTo(changes) !== undefined) return [];
  const all = database.objects();
  const objects = all.slice(0, all.length - database.temporaryObjects().length);
  return findObjections({ ...schema, objects }, schema.objects);
};

/** Those that the script does not roll back. */
const schemaChangesOf = (
  script: Iterable<ScriptStatement>,
  foreignKeys: boolean,
): readonly SchemaChange[] => {
  const changes: SchemaChange[] = [];
  /** The number of changes at the start of each open transaction and savepoint. */
  const starts: number[] = [];
  try {
    for (const { source, action, after } of interpretScript(script, {
      isDump: false,
      foreignKeys,
    })) {
      const { text } = source;
      const depth = after.levels.length;
      if (depth > starts.length) starts.push(changes.length);
      if (/^ROLLBACK\b/i.test(text)) changes.length = starts[Math.max(0, depth - 1)] ?? 0;
      starts.length = depth;
      if (action.kind !== 'skip' && /^(?:CREATE|ALTER|DROP)\b/i.test(text))
        changes.push({ text: withoutRows(text), settings: settingsOf(after) });
    }
  } catch (error) {
    if (error instanceof CodedError) return [];
    throw error;
  }
  return changes;
};

/** These two decide whether keys follow a table that is renamed. */
const settingsOf = ({ foreignKeys, pragmas }: ScriptState): SchemaChange['settings'] => {
  const [legacy] = parseUserText(pragmas['legacy_alter_table'] ?? '').statements;
  return {
    ['foreign_keys']: foreignKeys === true,
    ['legacy_alter_table']: isPragmaOn(legacy?.pragma?.argument ?? 'off'),
  };
};

/** The query of `CREATE TABLE ... AS` may make rows out of nothing, for any length of time. */
const withoutRows = (text: string): string => {
  if (!/^CREATE (?:\w+ )?TABLE\b/.test(leadingKeywords(text, 3))) return text;
  const next = leadingTokens(text, 10).find(
    (token) => token.kind === 'open' || keywordOf(text, token) === 'AS',
  );
  if (next === undefined || next.kind === 'open') return text;
  return `${text.slice(0, next.end)} SELECT * FROM (${text.slice(next.end)}\n) LIMIT 0`;
};
