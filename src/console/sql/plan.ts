// Query plans of recorded statements, and the tables that they scan.
import { splitScript } from '#db/sql/split-sql.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';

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
  return { sql: `EXPLAIN QUERY PLAN ${sql}`, parameters: parameters.length };
};

/** Building an automatic index reads the whole table too. */
const scanStep = /^(?:SCAN (.+?)(?: USING .*| LEFT-JOIN)?|SEARCH (.+?) USING AUTOMATIC .*)$/;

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
  const tables = steps.flatMap((step) => {
    const [, scanned, indexed] = scanStep.exec(step) ?? [];
    const name = scanned ?? indexed;
    if (name === undefined || /^\(|VIRTUAL TABLE|CONSTANT ROW/.test(name)) return [];
    if (steps.includes(`MATERIALIZE ${name}`) || steps.includes(`CO-ROUTINE ${name}`)) return [];
    return tableOf(name.replace(/^main\./, '').replace(/[A-Z]+/g, (part) => part.toLowerCase()));
  });
  return [...new Set(tables)];
};
