// Runs DDL on the schema-only database and validates the resulting schema. It must open again, and
// its stored SQL must still be accepted when a snapshot or a backup is checked.
import { hasRowids, isVirtual, type SchemaObject } from '#db/sqlite/schema-objects.ts';
import { statementBytesMax } from '#limits.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import { refuseBuiltins, refuseUnstableColumns } from '#sql/generated-columns.ts';
import { folded, quoted, rowidNames } from '#sql/names.ts';
import {
  argumentsOf,
  createdKind,
  refuseHiding,
  refuseSchemaText,
  refuseTruthColumn,
  selectedText,
  tableConstraints,
} from '#sql/schema-rules.ts';
import type { Refusal } from '#sql/statement-class.ts';
import { type ParsedStatement, parseText, recordedError } from '#sql/statement-text.ts';
import { keywordOf, nameOf, type Token } from '#sql/tokenizer.ts';
import { fts4ArgumentsOf, virtualTableFrom } from '#sql/virtual-tables.ts';
import { refuseJsonSubtype, refuseWideDefault } from './column-faults.ts';
import { refuseIndexSettings } from './index-commands.ts';
import type { SchemaChange } from './request-state.ts';
import { SchemaDb } from './schema-database.ts';
import { reachOf } from './table-access.ts';

/** The source of statements: a client request, a loaded file, or a snapshot from the cluster. */
export type Origin = 'request' | 'file' | 'snapshot';

const firstOf = <Item>(items: Iterable<Item>, refuse: (item: Item) => Refusal | undefined) => {
  for (const item of items) {
    const refusal = refuse(item);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
};

const strayReference = (table: string | undefined): Refusal | undefined =>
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
  firstOf(parseText(select).statements, (parsed) => {
    const { prepared } = reachOf(schemaDb, { ...parsed, access: 'write' });
    if (prepared.kind === 'refused') return prepared.refusal;
    // SQLite numbers repeated names up to `a:4`, then at random.
    const named = schemaDb.prepare(`SELECT * FROM (${parsed.text})`, () => undefined);
    const columns = named.kind === 'prepared' ? named.columns : [];
    const random = columns.find((name) => Number(/:(\d+)$/.exec(name)?.[1]) > 4);
    if (random === undefined) return undefined;
    const reason = `the column name ${random.replace(/:\d+$/, '')} occurs more than five times`;
    return { reason, hint: 'give each column a name of its own with AS, without a colon' };
  });

/** ALTER TABLE accepts SQL that CREATE TABLE rejects, such as a misspelt double-quoted name. */
const refuseUnrecreatable = ({ sql }: SchemaObject): Refusal | undefined => {
  // Leave a margin: the effective limit varies with the allocator, by a factor of two.
  const empty = new SchemaDb([], { instructionsMax: 250_000 });
  const reason = empty.execute(sql);
  empty.close();
  return reason ? { reason, hint: 'the table could not be recreated from its SQL' } : undefined;
};

/** Checks a new or altered table. */
const refuseTable = (schemaDb: SchemaDb, table: SchemaObject): Refusal | undefined => {
  const prepared = schemaDb.prepare(`SELECT * FROM ${quoted(table.name)}`, () => undefined);
  if (prepared.kind === 'error') {
    const reason = `its table could not be read: ${prepared.message}`;
    return { reason, hint: 'use another name, or fewer generated columns' };
  }
  const columns = prepared.kind === 'prepared' ? prepared.columns.map(folded) : [];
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
    firstOf(
      parseText(object.sql).statements,
      (parsed) => parsed.refusal ?? refuseSchemaText(parsed),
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
  const virtual = schemaDb.virtualTables().get(folded(name));
  if (virtual === undefined) return undefined;
  const near = objects.filter((object) => virtual.reserved.includes(folded(object.name)));
  const existing = near.find(
    (one) => one.type !== 'table' || !virtual.made.includes(folded(one.name)),
  );
  if (existing !== undefined) {
    const reason = `the ${existing.type} ${existing.name} would belong to the virtual table`;
    return { reason, hint: 'give one of them another name' };
  }
  if (virtual.module === 'fts5' && near.length < virtual.made.length) {
    return {
      reason: 'SQLite would leave a table of this index behind',
      hint: 'drop and recreate the index',
    };
  }
  const triggers = objects.filter(({ type }) => type === 'trigger');
  return (
    strayReference(schemaDb.strayReferences().find((parent) => virtual.made.includes(parent))) ??
    firstOf(
      triggers.flatMap(({ sql }) => parseText(sql).statements),
      (parsed) => refuseIndexSettings(parsed, schemaDb.isFullText),
    )
  );
};

const refuseChanged = (schemaDb: SchemaDb, before: ReadonlySet<string>): Refusal | undefined => {
  const objects = schemaDb.objects();
  return firstOf(
    objects.filter(({ name, sql }) => !before.has(sql) && !name.startsWith('sqlite_')),
    (object) => refuseObject(schemaDb, object) ?? refuseVirtual(schemaDb, object.name, objects),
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
const mayDoMore = /\b(?:alter|virtual|_rowid_)\b/i;

/** Applies DDL to the schema-only database. Returns a result only if it fails or is refused. */
export const trySchema = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  change: SchemaChange,
  origin: Origin,
): AuthorizationResult | undefined => {
  const selected = selectedText(parsed);
  const early =
    refuseSchemaText(parsed) ??
    (origin === 'request'
      ? (refuseUnstableColumns(parsed) ??
        refuseWideDefault(parsed) ??
        refuseJsonSubtype(schemaDb, parsed))
      : undefined) ??
    refuseBuiltins(parsed, (name) => schemaDb.textOfTable(name)) ??
    (origin === 'snapshot' ? undefined : refuseVirtualText(parsed, origin === 'request')) ??
    (selected && refuseTableQuery(schemaDb, selected.select));
  if (early !== undefined) return refused(early);
  const compares = origin === 'request' && (selected !== undefined || mayDoMore.test(parsed.text));
  const before = compares ? new Set(schemaDb.objects().map(({ sql }) => sql)) : undefined;
  const error = schemaDb.apply(change);
  if (error !== undefined) return failed(error);
  if (origin === 'snapshot') return undefined;
  const later =
    firstOf(schemaDb.temporaryObjects(), (object) => refuseTemporary(schemaDb, object)) ??
    refuseHiding(parsed, (name) => schemaDb.has(name)) ??
    refuseTruthColumn(parsed) ??
    refuseRaise(parsed) ??
    strayReference(namesAfter(parsed, 'REFERENCES').find(schemaDb.isSystemTable)) ??
    refuseShadowIndex(schemaDb, parsed) ??
    (before && refuseChanged(schemaDb, before));
  return later && refused(later);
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
const refuseOddColumns = (
  { text, tokens }: ParsedStatement,
  isNew: boolean,
): Refusal | undefined => {
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  if (open < 0 || argumentsOf(tokens, open).every((one) => namesColumn(text, one, isNew)))
    return undefined;
  return {
    reason: 'an argument of this R-tree is not a column',
    hint: 'begin each with a name, or with + directly followed by a name',
  };
};

const refuseFts4Options = ({ text, tokens }: ParsedStatement): Refusal | undefined => {
  const { options, columns } = fts4ArgumentsOf(text, tokens);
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
  const created = parsed.verb === 'CREATE' ? virtualTableFrom('', parsed.text) : undefined;
  if (created === undefined) return undefined;
  if (created.module === 'fts4') return refuseFts4Options(parsed);
  if (!created.module.startsWith('fts')) return refuseOddColumns(parsed, isNew);
  if (!isNew || created.lacksLocales !== true) return undefined;
  const reason = 'with locale and contentless_unindexed, SQLite reports every row as corrupt';
  return { reason, hint: 'remove locale' };
};

export const refused = ({
  reason,
  hint,
}: Refusal): Extract<AuthorizationResult, { kind: 'refused' }> => ({
  kind: 'refused',
  reason,
  hint,
});

/** The result for a text that SQLite cannot prepare. */
export const failed = (message: string): AuthorizationResult => ({
  kind: 'error',
  message,
  instead: recordedError(message),
});
