// Query plans of recorded statements, and the tables that they scan.
import { foldCase } from '#db/sql/names.ts';
import { splitScript } from '#db/sql/split-sql.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { ownPlanPrefix } from './own-queries.ts';
import type { Value } from './values.ts';

const plannedVerbs = new Set(['SELECT', 'WITH', 'INSERT', 'REPLACE', 'UPDATE', 'DELETE']);

/**
 * The request for a statement's plan; undefined if it has none. The text is another user's, so it
 * must be a single statement: a second one would run.
 */
export const explainOf = (text: string): { sql: string; parameters: number } | undefined => {
  const tokens = tokensOf(text);
  if (splitScript(text).length !== 1 || !plannedVerbs.has(keywordOf(text, tokens[0])))
    return undefined;
  const parameters = tokens.filter(({ kind }) => kind === 'parameter');
  let sql = text;
  for (const { start, end } of parameters.toReversed())
    sql = `${sql.slice(0, start)}?${sql.slice(end)}`;
  // The size of a type, as in DECIMAL(10, 2), cannot be a parameter. SQLite ignores it.
  let count = parameters.length;
  sql = sql.replaceAll(/(\bAS(?: \w+)+) ?\( ?\? ?(, ?\? ?)?\)(?= ?\))/gi, (_, type, scale) => {
    count -= scale === undefined ? 1 : 2;
    return type;
  });
  return { sql: ownPlanPrefix + sql, parameters: count };
};

/**
 * The words of a statement in lower case, and those of each parenthesis in it as a further list.
 * In its own list, a parenthesis is the word `(`.
 */
const scopesOf = (text: string): readonly (readonly string[])[] => {
  const scopes: string[][] = [[]];
  const open = [...scopes];
  for (const token of tokensOf(text)) {
    if (token.kind === 'close' && open.length > 1) open.pop();
    else open.at(-1)?.push(nameOf(text, token) || text.slice(token.start, token.end));
    if (token.kind !== 'open') continue;
    const inner: string[] = [];
    scopes.push(inner);
    open.push(inner);
  }
  return scopes;
};

const positionTerm =
  /\b(?:group|order) by (?:.* , )?\?(?:$| (?:,|asc|desc|nulls|collate|having|window|order|union|except|intersect)(?= |$))/;

/** Whether a `?` may be the number of a column, as in `GROUP BY 1`, on which the plan depends. */
export const mayHidePosition = (text: string): boolean =>
  scopesOf(text).some((words) => positionTerm.test(words.join(' ').replace(/ limit .*/, '')));

/** Building an automatic index reads the whole table too. */
const scanStep = /^(?:SCAN (.+?)(?: USING .*| LEFT-JOIN)?|SEARCH (.+?) USING AUTOMATIC .*)$/;

/** The name or alias of the stored table that a step reads in full, in lower case. */
const scannedNameOf = (step: string, steps: readonly string[]): string | undefined => {
  const [, scanned, indexed] = scanStep.exec(step) ?? [];
  const name = scanned ?? indexed;
  if (name === undefined || /^\(|VIRTUAL TABLE|CONSTANT ROW/.test(name)) return undefined;
  if (steps.includes(`MATERIALIZE ${name}`) || steps.includes(`CO-ROUTINE ${name}`))
    return undefined;
  return foldCase(name.replace(/^main\./, ''));
};

/** With one of these, a query may read any number of rows before it reaches its LIMIT. */
const readsAhead =
  / (?:where|group|distinct|over|(?:count|sum|total|avg|min|max|\w*group_\w+|string_agg) \() /;

/** A row of a plan: id, parent, an unused column, and a description. */
export type PlanRow = readonly Value[];

/** Whether a scan ends at a LIMIT, because it yields rows in the wanted order and drops none. */
const endsAtLimit = (text: string, name: string, row: PlanRow, plan: readonly PlanRow[]) => {
  const siblings = plan.filter(([, parent]) => parent === row[1]);
  const isOutermost =
    siblings.find(([, , , step]) => /^(?:SCAN|SEARCH) /.test(String(step))) === row;
  if (!isOutermost || siblings.some(([, , , step]) => step === 'USE TEMP B-TREE FOR ORDER BY'))
    return false;
  const [whole = [], ...inner] = scopesOf(text);
  const isOfWhole = row[1] === 0n && whole.includes(name);
  const queries = isOfWhole
    ? [whole]
    : inner.filter((words) => words.includes('from') && words.includes(name));
  return (
    queries.length > 0 &&
    queries.every((words) => words.includes('limit') && !readsAhead.test(` ${words.join(' ')} `))
  );
};

/** The steps of a statement's plan that read a whole table. */
export const fullScansOf = (text: string, plan: readonly PlanRow[]): readonly PlanRow[] => {
  const steps = plan.map(([, , , step]) => String(step));
  return plan.filter((row) => {
    const name = scannedNameOf(String(row[3]), steps);
    return name !== undefined && !endsAtLimit(text, name, row, plan);
  });
};

/** The tables that the steps of a plan scan, in lower case. A plan names them by their aliases. */
export const scannedTables = (text: string, steps: readonly string[]): readonly string[] => {
  const tokens = tokensOf(text).filter((token) => keywordOf(text, token) !== 'AS');
  const tableOf = (alias: string): string => {
    const at = tokens.findIndex(
      (token, position) =>
        nameOf(text, token) === alias &&
        !['', 'from', 'join'].includes(nameOf(text, tokens[position - 1])) &&
        /^(?:FROM|JOIN|UPDATE|,|\.)$/i.test(
          text.slice(tokens[position - 2]?.start ?? 0, tokens[position - 2]?.end ?? 0),
        ) &&
        tokens[position + 1]?.kind !== 'dot',
    );
    return at < 0 ? alias : nameOf(text, tokens[at - 1]);
  };
  return [...new Set(steps.flatMap((step) => scannedNameOf(step, steps) ?? []).map(tableOf))];
};
