// Finds the names in a statement's FROM clauses from its tokens, whatever its query plan is.
import type { ParsedStatement } from './statement-text.ts';
import { keywordOf, nameOf } from './tokenizer.ts';

/** Only reserved words: an alias must not pass for the end of a FROM clause. */
const otherClause = /^(?:SELECT|VALUES|WHERE|GROUP|HAVING|ORDER|LIMIT|SET|RETURNING)$/;

/**
 * Lower-case names without their schema. They include every table and view in a FROM clause, but
 * also common table expressions and some windows. The target of a DELETE does not count.
 */
export const namesInFromClauses = ({ text, tokens }: ParsedStatement): ReadonlySet<string> => {
  const names = new Set<string>();
  /** For each open parenthesis, whether it is part of a FROM clause. */
  const enclosing: boolean[] = [];
  let isInClause = false;
  let expectsTable = false;
  for (const [at, token] of tokens.entries()) {
    const keyword = keywordOf(text, token);
    if (token.kind === 'open') {
      enclosing.push(isInClause);
      // In the place of a table, parentheses can hold a list of tables.
      isInClause = expectsTable;
      continue;
    }
    const beginsClause =
      keyword === 'FROM' && !['DELETE', 'DISTINCT'].includes(keywordOf(text, tokens[at - 1]));
    if (beginsClause) isInClause = true;
    else if (token.kind === 'close') isInClause = enclosing.pop() ?? false;
    else if (otherClause.test(keyword)) isInClause = false;
    else if (expectsTable)
      names.add(nameOf(text, tokens[at + 1]?.kind === 'dot' ? tokens[at + 2] : token));
    expectsTable = beginsClause || keyword === 'JOIN' || (isInClause && token.kind === 'comma');
  }
  return names;
};
