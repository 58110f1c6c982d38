// Finds every table that a statement accesses. SQLite's authorizer callback omits the external
// content of full-text indexes, tables joined only by USING or NATURAL, and the source of `INSERT
// INTO a SELECT * FROM b`. Those are found from the schema and the bytecode.

import { constants } from 'node:sqlite';
import type { Instruction } from '#db/sqlite/explain.ts';
import { folded, quoted } from '#sql/names.ts';
import type { Refusal } from '#sql/statement-class.ts';
import { type ParsedStatement, parseText, touchesSchema } from '#sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#sql/tokenizer.ts';
import { Reach } from './action-rules.ts';
import { refuseComputedReplace, refuseStaleCursor, usesCursorNumbers } from './program-faults.ts';
import type { Preparation, SchemaDb } from './schema-database.ts';

/** The result of preparing a statement on the schema-only database. */
export interface Reached {
  readonly prepared: Preparation;
  readonly reach: Reach;
  /** The content tables of its full-text indexes, with views expanded. */
  readonly contents: readonly string[];
}

const prepare = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  isFetched: boolean,
): Pick<Reached, 'prepared' | 'reach'> => {
  const reach = new Reach(parsed, schemaDb);
  const prepared = schemaDb.prepare(parsed.text, (report) => reach.authorize(report));
  const refusal =
    prepared.kind === 'prepared' ? authorizeOpened(schemaDb, parsed, reach, isFetched) : undefined;
  return { prepared: refusal === undefined ? prepared : { kind: 'refused', refusal }, reach };
};

const readBy = ({ reads, bare }: Reach): readonly string[] => [...reads, ...bare];

/** Content is fetched by column name, which can select another index's hidden column. */
const fetchesHidden = (schemaDb: SchemaDb, index: string, content: string): boolean => {
  if (!schemaDb.isFullText(content)) return false;
  if (schemaDb.virtualTables().get(index)?.contentRowid === content) return true;
  const all = schemaDb.prepare(`SELECT * FROM ${quoted(index)}`, () => undefined);
  return all.kind !== 'prepared' || all.columns.map(folded).includes(content);
};

/** Authorizes, as `access`, the content queries of the indexes in `tables`, recursively. */
const queriesOf = (
  schemaDb: SchemaDb,
  tables: readonly string[],
  access: ParsedStatement['access'],
) => {
  const queries: Pick<Reached, 'prepared' | 'reach'>[] = [];
  const seen = new Set(tables.map(folded));
  for (const table of seen) {
    const content = schemaDb.virtualTables().get(table)?.content ?? '';
    if (content === '') continue;
    const hidden = fetchesHidden(schemaDb, table, content) ? `, ${quoted(content)}` : '';
    for (const parsed of parseText(`SELECT *${hidden} FROM ${quoted(content)}`).statements) {
      const { prepared, reach } = prepare(schemaDb, { ...parsed, access }, true);
      // An index remains partly usable without its content table.
      if (prepared.kind === 'error' && prepared.message === `no such table: ${content}`) continue;
      reach.reads.add(content);
      queries.push({ prepared, reach });
      for (const read of readBy(reach)) seen.add(folded(read));
    }
  }
  return queries;
};

/** Prepares and authorizes a statement, and collects the tables that it accesses. */
export const reachOf = (schemaDb: SchemaDb, parsed: ParsedStatement): Reached => {
  const { prepared, reach } = prepare(schemaDb, parsed, false);
  if (prepared.kind !== 'prepared' || schemaDb.virtualTables().size === 0) {
    return { prepared, reach, contents: [] };
  }
  const shown = queriesOf(schemaDb, [...readBy(reach), ...reach.writes], 'read');
  const tables = [...readBy(reach), ...reach.changes];
  const run = queriesOf(schemaDb, tables, parsed.access === 'read' ? 'read' : 'write');
  return {
    // A content query that fails here is not fully authorized, yet might run on the real database.
    prepared: run.find((query) => query.prepared.kind !== 'prepared')?.prepared ?? prepared,
    reach,
    contents: shown.flatMap((query) => readBy(query.reach)),
  };
};

const schemaRoot = 1;
const tableFunction = /^(?:pragma_|jsonb?_(?:each|tree)$)/;

const unknownTable: Refusal = {
  reason: 'it reads a virtual table that is not accessible',
  hint: 'read another table',
};

const pageNumber: Refusal = {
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
    const readsIt = opcode === 'RowData' || (opcode === 'Column' && p2 === rootPageColumn);
    return readsIt && cursors.has(p1);
  });
};

const cursorNumber: Refusal = {
  reason: 'the column that has the name of its full-text index may differ between nodes',
  hint: 'use it only with MATCH, or as the first argument of bm25, highlight or snippet if the statement and its triggers open just one index cursor; or use rank',
};

/** The index of each FTS5 table's hidden column, which follows the visible ones. */
const hiddenColumns = (schemaDb: SchemaDb, virtual: ReadonlyMap<string, string>) => {
  const places = new Map<string, number>();
  for (const [address, name] of virtual) {
    if (!schemaDb.isFullText(name)) continue;
    const all = schemaDb.prepare(`SELECT * FROM ${quoted(name)}`, () => undefined);
    if (all.kind === 'prepared') places.set(address, all.columns.length);
  }
  return places;
};

const storedIn = (schemaDb: SchemaDb, code: readonly Instruction[]): readonly string[] =>
  code
    .filter(({ opcode }) => opcode === 'OpenRead' || opcode === 'ReopenIdx')
    .flatMap(({ p2: root, p3: database }) => {
      // TEMP tables belong to the request itself.
      if (database !== 0) return root === schemaRoot ? ['sqlite_temp_master'] : [];
      return [root === schemaRoot ? 'sqlite_master' : schemaDb.tableAt(root)];
    });

const addressesIn = (code: readonly Instruction[]): readonly string[] =>
  code.filter(({ opcode }) => opcode === 'VOpen').map(({ p4 }) => p4);

/** Maps the virtual table addresses in bytecode to names. Undefined if one is unknown. */
const virtualIn = (
  schemaDb: SchemaDb,
  code: readonly Instruction[],
  likely: readonly string[],
): ReadonlyMap<string, string> | undefined => {
  const unknown = new Set(addressesIn(code));
  const declared = schemaDb.virtualTables();
  const found = new Map<string, string>();
  for (const name of new Set([...likely, ...declared.keys()])) {
    if (unknown.size === 0) break;
    if (!declared.has(name) && !tableFunction.test(name)) continue;
    const text = `SELECT 1 FROM ${declared.has(name) ? 'main' : 'temp'}.${quoted(name)}`;
    if (schemaDb.errorOf(text) !== undefined) continue;
    const [address = ''] = addressesIn(schemaDb.explain({ text, explained: false }));
    if (unknown.delete(address)) found.set(address, name);
  }
  return unknown.size === 0 ? found : undefined;
};

/** The bytecode to check. For DDL that is only the triggers; the rest is SQLite's own work. */
const codeOf = (schemaDb: SchemaDb, parsed: ParsedStatement): readonly Instruction[] => {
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
    : (refuseStaleCursor(code) ?? refuseComputedReplace(code, schemaDb.computedIndexes()));

/**
 * Whether a statement without triggers needs the checks of program-faults.ts. Foreign key actions
 * are not reported as triggers, but can change the row that is being updated.
 */
const mayReplace = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  written: readonly string[],
): boolean => {
  if (parsed.access !== 'write') return false;
  if (/replace/i.test(parsed.text))
    return parsed.verb === 'UPDATE' || schemaDb.computedIndexes().size > 0;
  return (
    parsed.verb === 'UPDATE' && written.some((name) => /replace/i.test(schemaDb.textOfTable(name)))
  );
};

/**
 * A TEMP trigger may fire before those of rowid-space.ts. It must not keep a row that they would
 * refuse, or insert another after it, which would get a random rowid.
 */
const refuseTemporaryTriggers = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  reach: Reach,
): Refusal | undefined => {
  const tables = [...reach.through].flatMap(schemaDb.tablesOfTemporaryTrigger);
  if (tables.length === 0) return undefined;
  const texts = [
    parsed.text,
    ...[...reach.through].flatMap(schemaDb.textsOf),
    ...[...reach.writes].map((table) => schemaDb.textOfTable(table)),
  ];
  const keepsRow = texts.some((sql) =>
    tokensOf(sql).some((token, at, tokens) => {
      const word = keywordOf(sql, token);
      return word === 'FAIL' || (word === 'IGNORE' && tokens[at - 1]?.kind === 'open');
    }),
  );
  if (!keepsRow && !tables.some((table) => reach.triggerInserts.has(table))) return undefined;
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
  { through }: Reach,
): ReadonlySet<string> =>
  new Set([
    ...tokens.map((token) => nameOf(text, token)),
    ...[...through]
      .flatMap(schemaDb.textsOf)
      .flatMap((sql) => tokensOf(sql).map((token) => nameOf(sql, token))),
  ]);

/**
 * Authorizes the tables that a statement's bytecode opens but SQLite did not report.
 *
 * @param isFetched the statement is the content query of a full-text index
 */
const authorizeOpened = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
  reach: Reach,
  isFetched: boolean,
): Refusal | undefined => {
  if (parsed.access === 'unknown') return undefined;
  const read = [...reach.reads, ...reach.bare].map(folded);
  const isPlain =
    reach.through.size === 0 &&
    !parsed.tokens.some((token) => keywordOf(parsed.text, token) === 'FROM');
  const written = [...reach.writes].map(folded);
  // `IN sqlite_schema` needs no FROM.
  const readsSchema = parsed.access === 'write' && read.some((name) => name.startsWith('sqlite_'));
  if (isPlain && !readsSchema && !read.some(schemaDb.isFullText)) {
    return mayReplace(schemaDb, parsed, written)
      ? refuseFaults(schemaDb, parsed, codeOf(schemaDb, parsed))
      : undefined;
  }
  const named = namesIn(schemaDb, parsed, reach);
  const code = codeOf(schemaDb, parsed);
  const stale =
    refuseFaults(schemaDb, parsed, code) ?? refuseTemporaryTriggers(schemaDb, parsed, reach);
  if (stale !== undefined) return stale;
  if (parsed.access !== 'read' && readsRootPages(code)) return pageNumber;
  const virtual = virtualIn(schemaDb, code, [...read, ...written, ...named]);
  if (virtual === undefined) return unknownTable;
  if (
    parsed.access !== 'read' &&
    usesCursorNumbers(code, hiddenColumns(schemaDb, virtual), isFetched)
  ) {
    return cursorNumber;
  }
  // A write opens its own table and sqlite_sequence. That does not count as reading them.
  const known = new Set(
    [
      ...(touchesSchema(parsed) ? [] : read),
      ...(named.has('using') || named.has('natural') ? [] : written),
      ...(named.has('sqlite_sequence') || written.length === 0 ? [] : ['sqlite_sequence']),
    ].map((name) => name.replace(/^(sqlite_(?:temp_)?)schema$/, '$1master')),
  );
  const views = [...reach.through].filter(schemaDb.isView);
  for (const first of new Set([...storedIn(schemaDb, code), ...virtual.values(), ...views])) {
    if (known.has(folded(first))) continue;
    const database = first === 'sqlite_temp_master' ? 'temp' : 'main';
    const refusal = reach.authorize({
      action: constants.SQLITE_READ,
      first,
      second: null,
      database,
      through: '',
    });
    if (refusal !== undefined) return refusal;
  }
  return undefined;
};
