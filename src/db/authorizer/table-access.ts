// Finds every table that a statement accesses. SQLite's authorizer callback omits the external
// content of full-text indexes, tables joined only by USING or NATURAL, and the source of `INSERT
// INTO a SELECT * FROM b`. Those are found from the schema and the bytecode. Tables in a part
// that the query planner omits are in neither, and are found from the text.

import { randomUUID } from 'node:crypto';
import { constants } from 'node:sqlite';
import { namesInFromClauses } from '#db/sql/from-clauses.ts';
import { foldCase, quoteName, quoteString } from '#db/sql/names.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import { type ParsedStatement, parseText, touchesSchema } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import type { Instruction } from '#db/sqlite/explain.ts';
import { AccessedObjects } from './action-rules.ts';
import { listedTreatmentOf, refuseChosenRank, refuseExtensionTables } from './extension-rules.ts';
import { refuseComputedReplace, refuseStaleCursor, usesCursorIds } from './program-faults.ts';
import type { Preparation, SchemaDb } from './schema-database.ts';
import { refuseMisalignedCopy } from './wrong-results.ts';

/** The result of preparing a statement on the schema-only database. */
export interface StatementAnalysis {
  readonly prepared: Preparation;
  readonly accessed: AccessedObjects;
  /** The tables from which those that it reads are derived, with views expanded. */
  readonly contents: readonly string[];
}

const prepare = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  isContentQuery: boolean,
): Pick<StatementAnalysis, 'prepared' | 'accessed'> => {
  const accessed = new AccessedObjects(parsed, schemaDb);
  const prepared = schemaDb.prepare(parsed.text, (call) => accessed.authorize(call));
  const refusal =
    prepared.kind === 'prepared'
      ? (accessed.refuseUnknownFunctions() ??
        authorizeOpenedTables(schemaDb, parsed, accessed, isContentQuery) ??
        refuseExtensionTables(schemaDb, parsed, tablesRead(accessed), accessed.changes))
      : undefined;
  return { prepared: refusal === undefined ? prepared : { kind: 'refused', refusal }, accessed };
};

const tablesRead = ({ reads, columnlessReads }: AccessedObjects): readonly string[] => [
  ...reads,
  ...columnlessReads,
];

/** Content is fetched by column name, which can select another index's hidden column. */
const readsHiddenColumn = (schemaDb: SchemaDb, index: string, content: string): boolean => {
  if (!schemaDb.isFullText(content)) return false;
  if (schemaDb.virtualTables().get(index)?.contentRowid === content) return true;
  const selectAll = schemaDb.prepare(`SELECT * FROM ${quoteName(index)}`, () => undefined);
  return selectAll.kind !== 'prepared' || selectAll.columns.map(foldCase).includes(content);
};

/** Authorizes, as `access`, the content queries of the indexes in `tables`, recursively. */
const authorizeContentQueries = (
  schemaDb: SchemaDb,
  tables: readonly string[],
  access: ParsedStatement['access'],
) => {
  const queries: Pick<StatementAnalysis, 'prepared' | 'accessed'>[] = [];
  const seen = new Set(tables.map(foldCase));
  for (const table of seen) {
    const content = schemaDb.virtualTables().get(table)?.content ?? '';
    if (content === '') continue;
    const hidden = readsHiddenColumn(schemaDb, table, content) ? `, ${quoteName(content)}` : '';
    for (const parsed of parseText(`SELECT *${hidden} FROM ${quoteName(content)}`).statements) {
      const { prepared, accessed } = prepare(schemaDb, { ...parsed, access }, true);
      // An index remains partly usable without its content table.
      if (prepared.kind === 'error' && prepared.message === `no such table: ${content}`) continue;
      accessed.reads.add(content);
      queries.push({ prepared, accessed });
      for (const read of tablesRead(accessed)) seen.add(foldCase(read));
    }
  }
  return queries;
};

/** Prepares and authorizes a statement, and collects the tables that it accesses. */
export const analyzeStatement = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
): StatementAnalysis => {
  const { prepared, accessed } = prepare(schemaDb, parsed, false);
  if (prepared.kind !== 'prepared' || schemaDb.virtualTables().size === 0) {
    return { prepared, accessed, contents: [] };
  }
  const read = new Set(tablesRead(accessed).map(foldCase));
  const shadowOwners = [...schemaDb.virtualTables()]
    .filter(([, { shadowTables }]) => shadowTables.some((name) => read.has(name)))
    .map(([name]) => name);
  const readQueries = authorizeContentQueries(
    schemaDb,
    [...read, ...shadowOwners, ...accessed.writes],
    'read',
  );
  const tables = [...tablesRead(accessed), ...accessed.changes];
  const executedQueries = authorizeContentQueries(
    schemaDb,
    tables,
    parsed.access === 'read' ? 'read' : 'write',
  );
  return {
    // A content query that fails here is not fully authorized, yet might run on the real database.
    prepared:
      executedQueries.find((query) => query.prepared.kind !== 'prepared')?.prepared ?? prepared,
    accessed,
    contents: [...shadowOwners, ...readQueries.flatMap((query) => tablesRead(query.accessed))],
  };
};

const schemaRoot = 1;
const isTableFunction = (name: string): boolean =>
  /^(?:pragma_|vec_each$|jsonb?_(?:each|tree)$)/.test(name) ||
  listedTreatmentOf('modules', name) !== undefined;

const unknownTableRefusal: Refusal = {
  reason: 'it reads a virtual table that is not accessible',
  hint: 'read another table',
};

const rootPageRefusal: Refusal = {
  reason: 'a write cannot read sqlite_schema.rootpage, which may differ between nodes',
  hint: 'select only type, name, tbl_name and sql',
};

const rootPageColumn = 3;

/** Whether a program reads sqlite_schema.rootpage, or copies whole rows of that table. */
const readsRootPages = (code: readonly Instruction[]): boolean => {
  const cursors = new Set<number>();
  return code.some(({ address, opcode, p1, p2 }) => {
    // Each trigger has its own cursors.
    if (address === 0) cursors.clear();
    if (opcode === 'OpenRead' && p2 === schemaRoot) cursors.add(p1);
    if (opcode === 'RowCell') return cursors.has(p2);
    const readsRootPage = opcode === 'RowData' || (opcode === 'Column' && p2 === rootPageColumn);
    return readsRootPage && cursors.has(p1);
  });
};

const cursorIdRefusal: Refusal = {
  reason: 'the column that has the name of its full-text index may differ between nodes',
  hint: 'use it only with MATCH, or as the first argument of bm25, highlight or snippet if the statement and its triggers open just one index cursor; or use rank',
};

/** The index of each FTS5 table's hidden column, which follows the visible ones. */
const hiddenColumns = (schemaDb: SchemaDb, virtual: ReadonlyMap<string, string>) => {
  const columnByAddress = new Map<string, number>();
  for (const [address, name] of virtual) {
    if (!schemaDb.isFullText(name)) continue;
    const selectAll = schemaDb.prepare(`SELECT * FROM ${quoteName(name)}`, () => undefined);
    if (selectAll.kind === 'prepared') columnByAddress.set(address, selectAll.columns.length);
  }
  return columnByAddress;
};

const openedTables = (schemaDb: SchemaDb, code: readonly Instruction[]): readonly string[] =>
  code
    .filter(({ opcode }) => opcode === 'OpenRead' || opcode === 'ReopenIdx')
    .flatMap(({ p2: root, p3: database }) => {
      // TEMP tables belong to the request itself.
      if (database !== 0) return root === schemaRoot ? ['sqlite_temp_master'] : [];
      return [root === schemaRoot ? 'sqlite_master' : schemaDb.tableAt(root)];
    });

const addressesIn = (code: readonly Instruction[]): readonly string[] =>
  code.filter(({ opcode }) => opcode === 'VOpen').map(({ p4 }) => p4);

/** Some virtual tables have a query plan only if they get their arguments. */
const argumentLists = ['', '(?)', '(?, ?)', '(?, ?, ?)', '(?, ?, ?, ?)'];

/** Maps the virtual table addresses in bytecode to names. Undefined if one is unknown. */
const resolveVirtualTables = (
  schemaDb: SchemaDb,
  code: readonly Instruction[],
  likelyNames: readonly string[],
): ReadonlyMap<string, string> | undefined => {
  const unknown = new Set(addressesIn(code));
  const declared = schemaDb.virtualTables();
  const nameByAddress = new Map<string, string>();
  for (const name of new Set([...likelyNames, ...declared.keys()])) {
    if (unknown.size === 0) break;
    if (!declared.has(name) && !isTableFunction(name)) continue;
    const table = `${declared.has(name) ? 'main' : 'temp'}.${quoteName(name)}`;
    const text = argumentLists
      .map((list) => `SELECT 1 FROM ${table}${list}`)
      .find((query) => schemaDb.errorOf(query) === undefined);
    if (text === undefined) continue;
    const [address = ''] = addressesIn(schemaDb.explain({ text, explained: false }));
    if (unknown.delete(address)) nameByAddress.set(address, name);
  }
  return unknown.size === 0 ? nameByAddress : undefined;
};

/** The bytecode to check. For DDL that is only the triggers; the rest is SQLite's own work. */
const bytecodeOf = (schemaDb: SchemaDb, parsed: ParsedStatement): readonly Instruction[] => {
  const at = nameOf(parsed.text, parsed.tokens[1]) === 'query' ? 3 : 1;
  const [inner = parsed] = parsed.explained
    ? parseText(parsed.text.slice(parsed.tokens[at]?.start)).statements
    : [];
  const code = schemaDb.explain(inner);
  if (!touchesSchema(inner)) return code;
  const triggers = code.findIndex(({ address }, at) => at > 0 && address === 0);
  return triggers < 0 ? [] : code.slice(triggers);
};

const refuseFaults = (schemaDb: SchemaDb, parsed: ParsedStatement, code: readonly Instruction[]) =>
  parsed.explained || parsed.access === 'read'
    ? undefined
    : (refuseStaleCursor(code) ??
      refuseComputedReplace(code, schemaDb.computedIndexes()) ??
      refuseMisalignedCopy(schemaDb, code));

/**
 * Whether a statement without triggers needs the checks of program-faults.ts. Foreign key actions
 * are not reported as triggers, but can change the row that is being updated.
 */
const mayReplace = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  writtenTables: readonly string[],
): boolean => {
  if (parsed.access !== 'write') return false;
  if (/replace/i.test(parsed.text))
    return parsed.verb === 'UPDATE' || schemaDb.computedIndexes().size > 0;
  return (
    parsed.verb === 'UPDATE' &&
    writtenTables.some((name) => /replace/i.test(schemaDb.textOfTable(name)))
  );
};

/**
 * A TEMP trigger may fire before those of rowid-space.ts. It must not keep a row that they would
 * refuse, or insert another after it, which would get a random rowid.
 */
const refuseTemporaryTriggers = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  accessed: AccessedObjects,
): Refusal | undefined => {
  const tables = [...accessed.indirectSources].flatMap(schemaDb.tablesOfTemporaryTrigger);
  if (tables.length === 0) return undefined;
  const texts = [
    parsed.text,
    ...[...accessed.indirectSources].flatMap(schemaDb.textsOf),
    ...[...accessed.writes].map((table) => schemaDb.textOfTable(table)),
  ];
  const keepsRow = texts.some((sql) =>
    tokensOf(sql).some((token, at, tokens) => {
      const keyword = keywordOf(sql, token);
      return keyword === 'FAIL' || (keyword === 'IGNORE' && tokens[at - 1]?.kind === 'open');
    }),
  );
  if (!keepsRow && !tables.some((table) => accessed.triggerInserts.has(table))) return undefined;
  return {
    reason:
      'a TEMP trigger cannot be combined with FAIL, RAISE(IGNORE) or a trigger that inserts into its table',
    hint: 'create an ordinary trigger, and drop it at the end of the request',
  };
};

/** All names in the statement and in the views and triggers that it runs. */
const namesIn = (
  schemaDb: SchemaDb,
  { text, tokens }: ParsedStatement,
  { indirectSources }: AccessedObjects,
): ReadonlySet<string> =>
  new Set([
    ...tokens.map((token) => nameOf(text, token)),
    ...[...indirectSources]
      .flatMap(schemaDb.textsOf)
      .flatMap((sql) => tokensOf(sql).map((token) => nameOf(sql, token))),
  ]);

/**
 * Since 3.54, SQLite reports a column that FULL JOIN merges as a read of each side, even of a
 * subquery. Table rules would then refuse the subquery's alias as if it were a table.
 */
const markAliases = (schemaDb: SchemaDb, { reads, columnlessReads }: AccessedObjects): void => {
  for (const name of reads) {
    if (schemaDb.has(name) || isTableFunction(foldCase(name))) continue;
    reads.delete(name);
    columnlessReads.add(name);
  }
};

/** SQLite reports sqlite_schema under its older name. */
const reportedName = (name: string): string =>
  foldCase(name).replace(/^(sqlite_(?:temp_)?)schema$/, '$1master');

/** Whether a statement needs the object of this name. Its own CTE would work under any name. */
const needsObject = (schemaDb: SchemaDb, { text, tokens }: ParsedStatement, name: string) => {
  const unused = randomUUID();
  const renamed = tokens.map((token, at) => {
    if (nameOf(text, token) !== name) return text.slice(tokens[at - 1]?.end, token.end);
    return ` ${token.kind === 'string' ? quoteString(unused) : quoteName(unused)} `;
  });
  return schemaDb.errorOf(renamed.join('')) !== undefined;
};

/**
 * The tables and views in FROM clauses that are not among `found`. SQLite generates no code for a
 * LEFT JOIN or ORDER BY that its plan does not need, or for their subqueries. The plan that runs
 * can need them, because it knows the parameters, the statistics and the real granted views.
 */
const omittedTables = (schemaDb: SchemaDb, parsed: ParsedStatement, found: readonly string[]) => {
  if (touchesSchema(parsed)) return [];
  const known = new Set(found.map(reportedName));
  return [...namesInFromClauses(parsed)]
    .filter((name) => !known.has(reportedName(name)))
    .filter((name) => name.startsWith('sqlite_') || isTableFunction(name) || schemaDb.has(name))
    .filter((name) => needsObject(schemaDb, parsed, name))
    .map(reportedName);
};

/**
 * Authorizes the tables that a statement can open but SQLite did not report.
 *
 * @param isContentQuery the statement is the content query of a full-text index
 */
const authorizeOpenedTables = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  accessed: AccessedObjects,
  isContentQuery: boolean,
): Refusal | undefined => {
  if (parsed.access === 'unknown') return undefined;
  const readTables = [...accessed.reads, ...accessed.columnlessReads].map(foldCase);
  const isPlain =
    accessed.indirectSources.size === 0 &&
    !parsed.tokens.some((token) => keywordOf(parsed.text, token) === 'FROM');
  const writtenTables = [...accessed.writes].map(foldCase);
  // `IN sqlite_schema` needs no FROM.
  const readsSchema =
    parsed.access === 'write' && readTables.some((name) => name.startsWith('sqlite_'));
  if (isPlain && !readsSchema && !readTables.some(schemaDb.isFullText)) {
    return mayReplace(schemaDb, parsed, writtenTables)
      ? refuseFaults(schemaDb, parsed, bytecodeOf(schemaDb, parsed))
      : undefined;
  }
  const mentionedNames = namesIn(schemaDb, parsed, accessed);
  const code = bytecodeOf(schemaDb, parsed);
  const faultRefusal =
    refuseFaults(schemaDb, parsed, code) ?? refuseTemporaryTriggers(schemaDb, parsed, accessed);
  if (faultRefusal !== undefined) return faultRefusal;
  if (parsed.access !== 'read' && readsRootPages(code)) return rootPageRefusal;
  const virtual = resolveVirtualTables(schemaDb, code, [
    ...readTables,
    ...writtenTables,
    ...mentionedNames,
  ]);
  if (virtual === undefined) return unknownTableRefusal;
  if (mentionedNames.has('full')) markAliases(schemaDb, accessed);
  const rankRefusal = refuseChosenRank(code, (at) => schemaDb.isFullText(virtual.get(at) ?? ''));
  if (rankRefusal !== undefined) return rankRefusal;
  if (
    parsed.access !== 'read' &&
    usesCursorIds(code, hiddenColumns(schemaDb, virtual), isContentQuery)
  ) {
    return cursorIdRefusal;
  }
  // A write opens its own table and sqlite_sequence. That does not count as reading them.
  const authorizedTables = new Set(
    [
      ...(touchesSchema(parsed) ? [] : readTables),
      ...(mentionedNames.has('using') || mentionedNames.has('natural') ? [] : writtenTables),
      ...(mentionedNames.has('sqlite_sequence') || writtenTables.length === 0
        ? []
        : ['sqlite_sequence']),
    ].map(reportedName),
  );
  const views = [...accessed.indirectSources].filter(schemaDb.isView);
  const opened = [...openedTables(schemaDb, code), ...virtual.values(), ...views].filter(
    (table) => !authorizedTables.has(foldCase(table)),
  );
  const omitted = omittedTables(schemaDb, parsed, [...readTables, ...opened]);
  for (const table of new Set([...opened, ...omitted])) {
    const database = table === 'sqlite_temp_master' ? 'temp' : 'main';
    const refusal = accessed.authorize({
      action: constants.SQLITE_READ,
      first: table,
      second: null,
      database,
      source: '',
    });
    if (refusal !== undefined) return refusal;
  }
  return undefined;
};
