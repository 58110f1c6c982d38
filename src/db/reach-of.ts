// All that a statement reaches on a twin. The authorizer says nothing of what a full-text index
// with `content=` fetches as it runs: a table, another index, or a view with anything in it.

import { Reach } from './judge-reports.ts';
import { folded, quoted } from './names.ts';
import { judgeOpened } from './opened-tables.ts';
import { selectedText } from './schema-rules.ts';
import { type Piece, takeApart } from './statement-text.ts';
import { nameOf } from './tokenizer.ts';
import type { Preparation, Report, Twin } from './twin.ts';

/** A statement on a twin. */
export interface Reached {
  readonly prepared: Preparation;
  readonly reach: Reach;
  /** What its full-text indexes show, views taken apart. */
  readonly contents: readonly string[];
  /** An index does for it what its program does not show: it fetches rows, or keeps many lists. */
  readonly hidesWork: boolean;
}

/**
 * A virtual table reads its own shadow tables, too; the statement does when it names one, or goes
 * through a view or a trigger that does.
 */
const newReach = (twin: Twin, piece: Piece): Reach => {
  const { text, tokens } = piece;
  const shadows = twin.shadowTables();
  return new Reach(piece, ({ first, through }) => {
    const name = folded(first ?? '');
    if (!shadows.has(name)) return false;
    return through !== null || tokens.some((token) => nameOf(text, token) === name);
  });
};

const prepare = (
  twin: Twin,
  piece: Piece,
  isFetched: boolean,
  see?: (report: Report) => void,
): Pick<Reached, 'prepared' | 'reach'> => {
  const reach = newReach(twin, piece);
  const prepared = twin.prepare(piece.text, (report) => {
    see?.(report);
    return reach.judge(report);
  });
  const refusal =
    prepared.kind === 'prepared' ? judgeOpened(twin, piece, reach, isFetched) : undefined;
  return { prepared: refusal === undefined ? prepared : { kind: 'refused', refusal }, reach };
};

const readBy = ({ reads, bare }: Reach): readonly string[] => [...reads, ...bare];

/** Columns are fetched by name, so also the one of another index that `*` does not show. */
const fetchesHidden = (twin: Twin, index: string, content: string): boolean => {
  if (!twin.isFullText(content)) return false;
  if (twin.virtualTables().get(index)?.contentRowid === content) return true;
  const all = twin.prepare(`SELECT * FROM ${quoted(index)}`, () => undefined);
  return all.kind !== 'prepared' || all.columns.map(folded).includes(content);
};

/** The queries that indexes among `tables` run, and those within them, judged as `access`. */
const queriesOf = (twin: Twin, tables: readonly string[], access: Piece['access']) => {
  const queries: Pick<Reached, 'prepared' | 'reach'>[] = [];
  const seen = new Set(tables.map(folded));
  for (const table of seen) {
    const content = twin.virtualTables().get(table)?.content ?? '';
    if (content === '') continue;
    const hidden = fetchesHidden(twin, table, content) ? `, ${quoted(content)}` : '';
    for (const piece of takeApart(`SELECT *${hidden} FROM ${quoted(content)}`).pieces) {
      const { prepared, reach } = prepare(twin, { ...piece, access }, true);
      // The index answers what it can without.
      if (prepared.kind === 'error' && prepared.message === `no such table: ${content}`) continue;
      reach.reads.add(content);
      queries.push({ prepared, reach });
      for (const read of readBy(reach)) seen.add(folded(read));
    }
  }
  return queries;
};

/** Prepares a statement. `walksIndex`: it has a command such as `rebuild`. */
export const reachOf = (
  twin: Twin,
  piece: Piece,
  walksIndex: boolean,
  see?: (report: Report) => void,
): Reached => {
  const { prepared, reach } = prepare(twin, piece, false, see);
  if (prepared.kind !== 'prepared' || twin.virtualTables().size === 0) {
    return { prepared, reach, contents: [], hidesWork: false };
  }
  const shown = queriesOf(twin, [...readBy(reach), ...reach.writes], 'read');
  const tables = [...readBy(reach), ...(walksIndex ? reach.writes : reach.changes)];
  const run = queriesOf(twin, tables, piece.access === 'read' ? 'read' : 'write');
  reach.varies ||= run.some((query) => query.reach.varies);
  reach.recursive ||= run.some((query) => query.reach.recursive);
  // To drop or rename an index fetches nothing, though SQLite reports it as a change.
  const runsRows = piece.access !== 'schema' || selectedText(piece) !== undefined;
  const readsView = run.flatMap((query) => readBy(query.reach)).some(twin.isView);
  const fillsCostly = [...reach.writes].some(
    (name) => twin.virtualTables().get(folded(name))?.isCostly === true,
  );
  return {
    // What fails on the twin may run on the database, and has not been seen to its end.
    prepared: run.find((query) => query.prepared.kind !== 'prepared')?.prepared ?? prepared,
    reach,
    contents: shown.flatMap((query) => readBy(query.reach)),
    hidesWork: (run.length > 0 && (runsRows || readsView)) || (runsRows && fillsCostly),
  };
};
