// Runs DDL on the schema-only database and validates the resulting schema. It must open again, and
// its stored SQL must still be accepted when a snapshot or a backup is checked.

import { statementBytesMax } from '#base/limits.ts';
import { refuseBuiltins, refuseCommentInGenerated } from '#db/sql/generated-columns.ts';
import { foldCase, quoteName, rowidNames } from '#db/sql/names.ts';
import {
  argumentsOf,
  createdKind,
  refuseBooleanColumnName,
  refuseBuiltinShadowing,
  refuseSchemaText,
  tableConstraints,
  tableQueryOf,
} from '#db/sql/schema-rules.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import { type ParsedStatement, parseText, recordedError } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, type Token } from '#db/sql/tokenizer.ts';
import { parseFts4Arguments, parseVirtualTable } from '#db/sql/virtual-tables.ts';
import { hasRowids, isVirtual, type SchemaObject } from '#db/sqlite/schema-objects.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import {
  functionTreatmentOf,
  isRankRefused,
  refuseExtensionStorage,
  refuseUnlistedNames,
  refuseVectorTableChange,
} from './extension-rules.ts';
import { refuseIndexSettings } from './index-commands.ts';
import type { SchemaChange } from './request-state.ts';
import { SchemaDb } from './schema-database.ts';
import { analyzeStatement } from './table-access.ts';
import { watchRename } from './wrong-results.ts';

/** The source of statements: a client request, a loaded file, or a snapshot from the cluster. */
export type Origin = 'request' | 'file' | 'snapshot';

const firstRefusal = <Item>(items: Iterable<Item>, refuse: (item: Item) => Refusal | undefined) => {
  for (const item of items) {
    const refusal = refuse(item);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
};

const refuseSystemParent = (table: string | undefined): Refusal | undefined =>
  table === undefined
    ? undefined
    : {
        reason: `a foreign key would refer to ${table}, which is not a user table`,
        hint: 'refer to an ordinary table',
      };

const namesAfter = ({ text, tokens }: ParsedStatement, keyword: string): readonly string[] =>
  tokens
    .filter((_token, at) => keywordOf(text, tokens[at - 1]) === keyword)
    .map((token) => nameOf(text, token));

/** A unique index on a shadow table could fail on some nodes only. */
const refuseShadowIndex = (schemaDb: SchemaDb, parsed: ParsedStatement): Refusal | undefined => {
  const table = namesAfter(parsed, 'INDEX').length > 0 ? namesAfter(parsed, 'ON')[0] : undefined;
  if (table === undefined || !schemaDb.isSystemTable(table)) return undefined;
  return { reason: `${table} belongs to a virtual table`, hint: 'index an ordinary table' };
};

/** SQLite accepts RAISE in a dead branch, and VACUUM then fails or changes rowids. */
const refuseRaise = (parsed: ParsedStatement): Refusal | undefined => {
  const { text, tokens } = parsed;
  const raises = tokens.some(
    (token, at) => keywordOf(text, token) === 'RAISE' && tokens[at + 1]?.kind === 'open',
  );
  if (!raises || createdKind(parsed) === 'TRIGGER') return undefined;
  return { reason: 'RAISE is only allowed in triggers', hint: 'leave it out' };
};

/** Authorizes the query of CREATE TABLE AS like that of an INSERT, and checks its column names. */
const refuseTableQuery = (schemaDb: SchemaDb, select: string): Refusal | undefined =>
  firstRefusal(parseText(select).statements, (parsed) => {
    const { prepared } = analyzeStatement(schemaDb, { ...parsed, access: 'write' });
    if (prepared.kind === 'refused') return prepared.refusal;
    // SQLite numbers repeated names up to `a:4`, then at random.
    const subquery = schemaDb.prepare(`SELECT * FROM (${parsed.text})`, () => undefined);
    const columns = subquery.kind === 'prepared' ? subquery.columns : [];
    const randomName = columns.find((name) => Number(/:(\d+)$/.exec(name)?.[1]) > 4);
    if (randomName === undefined) return undefined;
    const reason = `the column name ${randomName.replace(/:\d+$/, '')} occurs more than five times`;
    return { reason, hint: 'give each column a name of its own with AS, without a colon' };
  });

/** ALTER TABLE accepts SQL that CREATE TABLE rejects, such as a misspelt double-quoted name. */
const refuseUnrecreatable = ({ sql }: SchemaObject): Refusal | undefined => {
  // Leave a margin: the effective limit varies with the allocator, by a factor of two.
  const scratch = new SchemaDb([], { instructionsMax: 250_000 });
  const reason = scratch.execute(sql);
  scratch.close();
  return reason ? { reason, hint: 'the table could not be recreated from its SQL' } : undefined;
};

/** Checks a new or altered table. */
const refuseTable = (schemaDb: SchemaDb, table: SchemaObject): Refusal | undefined => {
  const prepared = schemaDb.prepare(`SELECT * FROM ${quoteName(table.name)}`, () => undefined);
  if (prepared.kind === 'error') {
    const reason = `its table could not be read: ${prepared.message}`;
    return { reason, hint: 'use another name, or fewer generated columns' };
  }
  const columns = prepared.kind === 'prepared' ? prepared.columns.map(foldCase) : [];
  if (!hasRowids(table) || !rowidNames.every((name) => columns.includes(name))) return undefined;
  return { reason: 'columns would hide all names of the rowid', hint: 'rename one of them' };
};

/** Checks any new or altered object. */
const refuseObject = (schemaDb: SchemaDb, object: SchemaObject): Refusal | undefined => {
  if (Buffer.byteLength(object.sql) > statementBytesMax) {
    const reason = `a text in the schema would have more than ${statementBytesMax} bytes`;
    return { reason, hint: 'use shorter names and expressions' };
  }
  return (
    firstRefusal(
      parseText(object.sql).statements,
      (parsed) => parsed.refusal ?? refuseSchemaText(parsed, functionTreatmentOf),
    ) ??
    (object.type === 'table'
      ? (refuseTable(schemaDb, object) ?? refuseUnrecreatable(object))
      : undefined)
  );
};

/** Checks a new or renamed virtual table against existing objects that use its names. */
const refuseVirtual = (
  schemaDb: SchemaDb,
  name: string,
  objects: readonly SchemaObject[],
): Refusal | undefined => {
  const virtual = schemaDb.virtualTables().get(foldCase(name));
  if (virtual === undefined) return undefined;
  const reservedObjects = objects.filter((object) =>
    virtual.reserved.includes(foldCase(object.name)),
  );
  const existing = reservedObjects.find(
    (object) => object.type !== 'table' || !virtual.shadowTables.includes(foldCase(object.name)),
  );
  if (existing !== undefined) {
    const reason = `the ${existing.type} ${existing.name} would belong to the virtual table`;
    return { reason, hint: 'give one of them another name' };
  }
  if (virtual.module === 'vec0' && reservedObjects.length < virtual.shadowTables.length) {
    const hint = "write each as sqlite-vec's documentation does";
    return { reason: 'an argument of this vec0 table is not understood', hint };
  }
  if (virtual.module === 'fts5' && reservedObjects.length < virtual.shadowTables.length) {
    return {
      reason: 'SQLite would leave a table of this index behind',
      hint: 'drop and recreate the index',
    };
  }
  const triggers = objects.filter(({ type }) => type === 'trigger');
  return (
    refuseSystemParent(
      schemaDb.systemParentTables().find((parent) => virtual.shadowTables.includes(parent)),
    ) ??
    firstRefusal(
      triggers.flatMap(({ sql }) => parseText(sql).statements),
      (parsed) => refuseIndexSettings(parsed, schemaDb.isFullText),
    )
  );
};

/** An integrity check reads the content of FTS4 indexes, and no authorizer sees that query. */
const refuseCheckedContent = (schemaDb: SchemaDb): Refusal | undefined => {
  if (!isRankRefused(undefined)) return undefined;
  const queries = [...schemaDb.virtualTables()]
    .filter(([, { module, content }]) => module === 'fts4' && content !== undefined)
    .flatMap(([name]) => parseText(`SELECT * FROM ${quoteName(name)}`).statements);
  return firstRefusal(queries, (query) => {
    const { prepared } = analyzeStatement(schemaDb, query);
    return prepared.kind === 'refused' ? prepared.refusal : undefined;
  });
};

const refuseChanged = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  before: ReadonlySet<string>,
): Refusal | undefined => {
  const objects = schemaDb.objects();
  const changed = objects.filter(
    ({ name, sql }) => !before.has(sql) && !name.startsWith('sqlite_'),
  );
  return (
    refuseExtensionStorage(parsed, changed) ??
    firstRefusal(
      changed,
      (object) => refuseObject(schemaDb, object) ?? refuseVirtual(schemaDb, object.name, objects),
    )
  );
};

const refuseTemporary = (schemaDb: SchemaDb, object: SchemaObject): Refusal | undefined => {
  const hint = 'create an ordinary one, and drop it at the end of the request';
  if (isVirtual(object)) return { reason: 'a virtual table cannot be temporary', hint };
  if (object.name === 'sqlite_sequence' || !schemaDb.isHidden(object.name)) return undefined;
  const reason = `the TEMP ${object.type} ${object.name} would hide an object of the same name`;
  return { reason, hint: 'use another name' };
};

/** Other statements only add their own SQL to the schema, so they need no comparison. */
const mayChangeOtherObjects = /\b(?:alter|virtual|_rowid_)\b/i;

/** Applies DDL to the schema-only database. Returns a result only if it fails or is refused. */
export const applySchemaChange = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  change: SchemaChange,
  origin: Origin,
): AuthorizationResult | undefined => {
  const tableQuery = tableQueryOf(parsed);
  const textRefusal =
    refuseSchemaText(parsed, functionTreatmentOf) ??
    (origin === 'snapshot' ? undefined : refuseUnlistedNames(parsed.text)) ??
    refuseVectorTableChange(parsed, schemaDb.virtualTables()) ??
    (origin === 'request' ? refuseCommentInGenerated(parsed) : undefined) ??
    refuseBuiltins(parsed, (name) => schemaDb.textOfTable(name)) ??
    (origin === 'snapshot' ? undefined : refuseVirtualText(parsed, origin === 'request')) ??
    (tableQuery && refuseTableQuery(schemaDb, tableQuery.select));
  if (textRefusal !== undefined) return refusedResult(textRefusal);
  const mustCompare =
    origin === 'request' && (tableQuery !== undefined || mayChangeOtherObjects.test(parsed.text));
  const before = mustCompare ? new Set(schemaDb.objects().map(({ sql }) => sql)) : undefined;
  const refuseRenamed = watchRename(schemaDb, parsed);
  const error = schemaDb.apply(change);
  if (error !== undefined) return errorResult(error);
  if (origin === 'snapshot') return undefined;
  const schemaRefusal =
    firstRefusal(schemaDb.temporaryObjects(), (object) => refuseTemporary(schemaDb, object)) ??
    refuseBuiltinShadowing(parsed, (name) => schemaDb.has(name)) ??
    refuseBooleanColumnName(parsed) ??
    refuseRaise(parsed) ??
    refuseRenamed?.() ??
    refuseSystemParent(namesAfter(parsed, 'REFERENCES').find(schemaDb.isSystemTable)) ??
    refuseShadowIndex(schemaDb, parsed) ??
    (parsed.verb === 'DROP' ? undefined : refuseCheckedContent(schemaDb)) ??
    (before && refuseChanged(schemaDb, parsed, before));
  return schemaRefusal && refusedResult(schemaRefusal);
};

/** A constraint in place of a column is harmless, so it is accepted in loaded files. */
const namesColumn = (text: string, [first, second]: readonly Token[], isNew: boolean): boolean => {
  if (first === undefined) return true;
  const isAuxiliary = text.slice(first.start, first.end) === '+' && second?.start === first.end;
  const name = isAuxiliary ? second : first;
  return nameOf(text, name) !== '' && !(isNew && tableConstraints.has(keywordOf(text, name)));
};

/**
 * An R-tree pastes the first token of each argument into a CREATE TABLE and assumes that each
 * becomes a column. `+--` comments out the rest, and an INSERT then crashes the process.
 */
const refuseInvalidRtreeColumns = (
  { text, tokens }: ParsedStatement,
  isNew: boolean,
): Refusal | undefined => {
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  if (open < 0 || argumentsOf(tokens, open).every((argument) => namesColumn(text, argument, isNew)))
    return undefined;
  return {
    reason: 'an argument of this R-tree is not a column',
    hint: 'begin each with a name, or with + directly followed by a name',
  };
};

const refuseFts4Options = ({ text, tokens }: ParsedStatement): Refusal | undefined => {
  const { options, columns } = parseFts4Arguments(text, tokens);
  if (options.has('compress') || options.has('uncompress')) {
    const reason = 'compress and uncompress call functions that the authorizer cannot see';
    return { reason, hint: 'remove both options' };
  }
  if (columns > 0 || (options.get('content') ?? '') === '') return undefined;
  const reason =
    'an FTS4 table without columns could not be opened or dropped once its content table is gone';
  return { reason, hint: 'list its columns' };
};

/** Why a virtual table may not be created. `isNew` is false for one in a loaded file. */
const refuseVirtualText = (parsed: ParsedStatement, isNew: boolean): Refusal | undefined => {
  const table = parsed.verb === 'CREATE' ? parseVirtualTable('', parsed.text) : undefined;
  if (table === undefined || table.isDerived === true || table.module === 'vec0') return undefined;
  if (table.module === 'fts4') return refuseFts4Options(parsed);
  if (!table.module.startsWith('fts')) return refuseInvalidRtreeColumns(parsed, isNew);
  if (!isNew || table.lacksLocales !== true) return undefined;
  const reason = 'with locale and contentless_unindexed, SQLite reports every row as corrupt';
  return { reason, hint: 'remove locale' };
};

/** The result for a text that may not run. */
export const refusedResult = ({
  reason,
  hint,
}: Refusal): Extract<AuthorizationResult, { kind: 'refused' }> => ({
  kind: 'refused',
  reason,
  hint,
});

/** The result for a text that SQLite cannot prepare. */
export const errorResult = (message: string): Extract<AuthorizationResult, { kind: 'error' }> => ({
  kind: 'error',
  message,
  instead: recordedError(message),
});
