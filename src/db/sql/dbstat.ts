// Lets queries read `dbstat`, SQLite's statistics of pages, for the tables that their user may
// read. Each use becomes a subquery. The authorizer sees one without rows, and refuses whatever
// still reaches the real table. The API server then puts the user's tables into the real one.
import { quoteString } from './names.ts';
import type { ParsedStatement } from './statement-text.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

/** No user's text contains a NUL, and a text in which this remains only fails. */
const filterMark = '\0readable\0';

const columns = 'name path pageno pagetype ncell payload unused mx_payload pgoffset pgsize'.split(
  ' ',
);

/** MATERIALIZED keeps the user's conditions, whose errors could leak, away from other rows. */
const realSource = (selected: readonly string[], modes: readonly number[]): string => {
  const queries = modes.map(
    (aggregate) => `SELECT ${selected.map((column) => `d.${column}`).join()} FROM (
      SELECT name, lower(tbl_name) AS owner FROM main.sqlite_schema WHERE rootpage > 0
      UNION ALL SELECT 'sqlite_schema', 'sqlite_schema') o
    CROSS JOIN main.dbstat('main', ${aggregate}) d ON d.name = o.name
    WHERE substr(o.owner, 1, 10) <> '_stockade_' AND ${filterMark}`,
  );
  return `(WITH pages AS MATERIALIZED (${queries.join(' UNION ALL ')}) SELECT * FROM pages)`;
};

const emptySource = (selected: readonly string[]): string =>
  `(SELECT ${selected.map((column) => `NULL AS ${column}`).join()} WHERE false)`;

interface Use {
  readonly start: number;
  readonly end: number;
  readonly isAggregate: boolean;
}

/** The arguments that a use can have, by their tokens without quotes. */
const callPattern = /^\((?:main(?:,(0|1|false|true))?)?\)/;
const callTokensMax = 5;

const useAt = ({ text, tokens }: ParsedStatement, at: number, token: Token): Use | undefined => {
  const isName = token.kind !== 'string' && nameOf(text, token) === 'dbstat';
  if (!isName || tokens[at + 1]?.kind === 'dot') return undefined;
  const isQualified = tokens[at - 1]?.kind === 'dot' && nameOf(text, tokens[at - 2]) === 'main';
  const first = isQualified ? at - 2 : at;
  const before = tokens[first - 1];
  if (before?.kind !== 'comma' && !['FROM', 'JOIN'].includes(keywordOf(text, before)))
    return undefined;
  const next = tokens.slice(at + 1, at + 1 + callTokensMax);
  const call = callPattern.exec(
    next.map((one) => nameOf(text, one) || text.slice(one.start, one.end)).join(''),
  );
  const last = call === null ? token : next.find(({ kind }) => kind === 'close');
  if (last === undefined) return undefined;
  const isAggregate = call?.[1] === '1' || call?.[1] === 'true';
  return { start: (tokens[first] ?? token).start, end: last.end, isAggregate };
};

/** A query that uses `dbstat`. */
export interface DbstatQuery {
  /** What to authorize. */
  readonly withoutRows: string;
  /** What to run, after {@link withReadableTables}. */
  readonly text: string;
}

/** Undefined for any other statement. */
export const dbstatQueryOf = (parsed: ParsedStatement): DbstatQuery | undefined => {
  const { text, tokens } = parsed;
  if (!/dbstat/i.test(text) || parsed.access !== 'read') return undefined;
  const uses = tokens.flatMap((token, at) => useAt(parsed, at, token) ?? []);
  if (uses.length === 0) return undefined;
  const names = tokens.map((token) => (token.kind === 'string' ? '' : nameOf(text, token)));
  const isQualifier = names.some((name, at) => name === 'dbstat' && tokens[at + 1]?.kind === 'dot');
  // A subquery cannot hide a column, so it has this one only if the query asks for it.
  const choosesMode = names.includes('aggregate');
  const selected = choosesMode ? [...columns, 'aggregate'] : columns;
  const replaceUses = (sourceOf: (use: Use) => string): string =>
    uses.reduceRight(
      (result, use) =>
        `${result.slice(0, use.start)} ${sourceOf(use)}${isQualifier ? ' AS dbstat ' : ''}${result.slice(use.end)}`,
      text,
    );
  return {
    withoutRows: replaceUses(() => emptySource(selected)),
    text: replaceUses(({ isAggregate }) =>
      realSource(selected, isAggregate ? [1] : choosesMode ? [0, 1] : [0]),
    ),
  };
};

/** Whether an authorized text needs {@link withReadableTables}. */
export const usesDbstat = (text: string): boolean => text.includes(filterMark);

/** @param tables lower-case names; undefined for all tables */
export const withReadableTables = (text: string, tables: readonly string[] | undefined): string =>
  text
    .split(filterMark)
    .join(tables === undefined ? 'true' : `o.owner IN (${tables.map(quoteString).join()})`);
