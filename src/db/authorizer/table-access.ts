// All that a statement reaches on a schema-only database. The authorizer says nothing of what a
// full-text index with `content=` fetches as it runs: a table, another index, or a view with
// anything in it.

import { folded, quoted } from '#sql/names.ts';
import { type ParsedStatement, parseText } from '#sql/statement-text.ts';
import { Reach } from './action-rules.ts';
import { authorizeOpened } from './opened-tables.ts';
import type { Preparation, SchemaDb } from './schema-database.ts';

/** A statement on a schema-only database. */
export interface Reached {
  readonly prepared: Preparation;
  readonly reach: Reach;
  /** What its full-text indexes show, views taken apart. */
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

/** Columns are fetched by name, so also the one of another index that `*` does not show. */
const fetchesHidden = (schemaDb: SchemaDb, index: string, content: string): boolean => {
  if (!schemaDb.isFullText(content)) return false;
  if (schemaDb.virtualTables().get(index)?.contentRowid === content) return true;
  const all = schemaDb.prepare(`SELECT * FROM ${quoted(index)}`, () => undefined);
  return all.kind !== 'prepared' || all.columns.map(folded).includes(content);
};

/** The queries that indexes among `tables` run, and those within them, judged as `access`. */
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
      // The index answers what it can without.
      if (prepared.kind === 'error' && prepared.message === `no such table: ${content}`) continue;
      reach.reads.add(content);
      queries.push({ prepared, reach });
      for (const read of readBy(reach)) seen.add(folded(read));
    }
  }
  return queries;
};

/** Prepares a statement. */
export const reachOf = (schemaDb: SchemaDb, parsed: ParsedStatement): Reached => {
  const { prepared, reach } = prepare(schemaDb, parsed, false);
  if (prepared.kind !== 'prepared' || schemaDb.virtualTables().size === 0) {
    return { prepared, reach, contents: [] };
  }
  const shown = queriesOf(schemaDb, [...readBy(reach), ...reach.writes], 'read');
  const tables = [...readBy(reach), ...reach.changes];
  const run = queriesOf(schemaDb, tables, parsed.access === 'read' ? 'read' : 'write');
  return {
    // What fails on the schema-only database may run on the database, and has not been seen to its
    // end.
    prepared: run.find((query) => query.prepared.kind !== 'prepared')?.prepared ?? prepared,
    reach,
    contents: shown.flatMap((query) => readBy(query.reach)),
  };
};
