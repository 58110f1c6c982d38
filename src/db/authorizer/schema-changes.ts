// Tries a schema statement on the schema-only database and judges the schema that comes of it: it
// must open again, and pass in a snapshot or a backup, where each object is judged by the text that
// it has by then.
import { hasRowids, isVirtual, type SchemaObject } from '#db/sqlite/schema-objects.ts';
import { statementBytesMax } from '#limits.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import { refuseBuiltins, refuseUnsteady } from '#sql/generated-columns.ts';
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
import { refuseJsonMarks, refuseWideDefault } from './column-faults.ts';
import { refuseIndexSettings } from './index-commands.ts';
import type { SchemaChange } from './request-state.ts';
import { SchemaDb } from './schema-database.ts';
import { reachOf } from './table-access.ts';

/**
 * Where statements are from: a `request`, a `file` that is loaded, or an `snapshot` of what the
 * cluster has already.
 */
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
        reason: `a foreign key would refer to ${table}, which is no table of users`,
        hint: 'refer to an ordinary table',
      };

const namesBehind = ({ text, tokens }: ParsedStatement, keyword: string): readonly string[] =>
  tokens
    .filter((_token, at) => keywordOf(text, tokens[at - 1]) === keyword)
    .map((token) => nameOf(text, token));

/** A unique one would fail by how a virtual table cuts its rows into pieces. */
const refuseShadowIndex = (schemaDb: SchemaDb, parsed: ParsedStatement): Refusal | undefined => {
  const table = namesBehind(parsed, 'INDEX').length > 0 ? namesBehind(parsed, 'ON')[0] : undefined;
  if (table === undefined || !schemaDb.isKept(table)) return undefined;
  return { reason: `${table} belongs to a virtual table`, hint: 'index an ordinary table' };
};

/** SQLite takes it in a branch that is never run, and VACUUM then fails or changes rowids. */
const refuseRaise = (parsed: ParsedStatement): Refusal | undefined => {
  const { text, tokens } = parsed;
  const raises = tokens.some(
    (token, at) => keywordOf(text, token) === 'RAISE' && tokens[at + 1]?.kind === 'open',
  );
  if (!raises || createdKind(parsed) === 'TRIGGER') return undefined;
  return { reason: 'RAISE is for triggers', hint: 'leave it out' };
};

/** What CREATE TABLE AS stores is judged as what INSERT does; its names are stored too. */
const refuseFill = (schemaDb: SchemaDb, select: string): Refusal | undefined =>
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

/** ALTER TABLE takes what CREATE TABLE would not, such as a misspelt name in double quotes. */
const refuseRemaking = ({ sql }: SchemaObject): Refusal | undefined => {
  // With room to spare: where a program is too long depends on the allocator, by a factor of two.
  const empty = new SchemaDb([], { instructionsMax: 250_000 });
  const reason = empty.execute(sql);
  empty.close();
  return reason ? { reason, hint: 'the table could not be made again from its text' } : undefined;
};

/** Of a table that is new, or has another text now. */
const refuseTable = (schemaDb: SchemaDb, table: SchemaObject): Refusal | undefined => {
  const prepared = schemaDb.prepare(`SELECT * FROM ${quoted(table.name)}`, () => undefined);
  if (prepared.kind === 'error') {
    const reason = `its table could not be read: ${prepared.message}`;
    return { reason, hint: 'use another name, or fewer generated columns' };
  }
  const columns = prepared.kind === 'prepared' ? prepared.columns.map(folded) : [];
  if (!hasRowids(table) || !rowidNames.every((name) => columns.includes(name))) return undefined;
  return { reason: 'columns would have all names of the rowid', hint: 'rename one of them' };
};

/** Of any object that is new, or has another text now. */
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
      ? (refuseTable(schemaDb, object) ?? refuseRemaking(object))
      : undefined)
  );
};

/** Of a name that has come to stand for a virtual table: others may have used it before. */
const refuseVirtual = (
  schemaDb: SchemaDb,
  name: string,
  objects: readonly SchemaObject[],
): Refusal | undefined => {
  const virtual = schemaDb.virtualTables().get(folded(name));
  if (virtual === undefined) return undefined;
  const near = objects.filter((object) => virtual.reserved.includes(folded(object.name)));
  const taken = near.find(
    (one) => one.type !== 'table' || !virtual.made.includes(folded(one.name)),
  );
  if (taken !== undefined) {
    const reason = `the ${taken.type} ${taken.name} would belong to the virtual table`;
    return { reason, hint: 'give one of them another name' };
  }
  if (virtual.module === 'fts5' && near.length < virtual.made.length) {
    return { reason: 'SQLite would leave a table of this index behind', hint: 'make it again' };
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

/** Other statements add their own text to the schema and nothing else: no need to compare. */
const mayDoMore = /\b(?:alter|virtual|_rowid_)\b/i;

/**
 * Applies a statement to the schema-only database; the verdict where it fails or is refused, else
 * undefined.
 */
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
      ? (refuseUnsteady(parsed) ?? refuseWideDefault(parsed) ?? refuseJsonMarks(schemaDb, parsed))
      : undefined) ??
    refuseBuiltins(parsed, (name) => schemaDb.textOfTable(name)) ??
    (origin === 'snapshot' ? undefined : refuseVirtualText(parsed, origin === 'request')) ??
    (selected && refuseFill(schemaDb, selected.select));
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
    strayReference(namesBehind(parsed, 'REFERENCES').find(schemaDb.isKept)) ??
    refuseShadowIndex(schemaDb, parsed) ??
    (before && refuseChanged(schemaDb, before));
  return later && refused(later);
};

// What CREATE VIRTUAL TABLE may not say, although SQLite's modules take it.

/** A constraint in a column's place only misleads: a file that has one still loads. */
const namesColumn = (text: string, [first, second]: readonly Token[], isNew: boolean): boolean => {
  if (first === undefined) return true;
  const isAuxiliary = text.slice(first.start, first.end) === '+' && second?.start === first.end;
  const name = isAuxiliary ? second : first;
  return nameOf(text, name) !== '' && !(isNew && tableConstraints.has(keywordOf(text, name)));
};

/**
 * An R-tree pastes the first token of each argument into a CREATE TABLE and trusts that each has
 * become a column. Behind `+--` the others are a comment, and an INSERT ends the process.
 */
const refuseOddColumns = (
  { text, tokens }: ParsedStatement,
  isNew: boolean,
): Refusal | undefined => {
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  if (open < 0 || argumentsOf(tokens, open).every((one) => namesColumn(text, one, isNew)))
    return undefined;
  return {
    reason: 'an argument of this R-tree is no column',
    hint: 'begin each with a name, or with + and directly behind it a name',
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
export const refuseVirtualText = (parsed: ParsedStatement, isNew: boolean): Refusal | undefined => {
  const made = parsed.verb === 'CREATE' ? virtualTableFrom('', parsed.text) : undefined;
  if (made === undefined) return undefined;
  if (made.module === 'fts4') return refuseFts4Options(parsed);
  if (!made.module.startsWith('fts')) return refuseOddColumns(parsed, isNew);
  if (!isNew || made.lacksLocales !== true) return undefined;
  const reason = 'with locale and contentless_unindexed, SQLite reports every row as corrupt';
  return { reason, hint: 'remove locale' };
};

// Authorization results that let nothing run.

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
