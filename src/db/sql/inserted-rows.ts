// Finds the rows of INSERT ... VALUES, in which no column is in scope.
import { keywordOf, type Token } from './tokenizer.ts';

const queryVerbs = new Set(['SELECT', 'VALUES', 'WITH']);
/** After one of these, VALUES does not begin the rows of the INSERT. */
const otherVerbs = new Set(['SELECT', 'UPDATE', 'DELETE']);

/**
 * The tokens in the rows of a statement, or of the statements of a trigger. Subqueries and the
 * table after IN are left out.
 */
export const insertedRowTokens = (text: string, tokens: readonly Token[]): readonly Token[] => {
  const found: Token[] = [];
  let place: 'elsewhere' | 'before-rows' | 'rows' = 'elsewhere';
  let depth = 0;
  /** The depth of the outermost subquery that is open. */
  let subqueryDepth = Number.POSITIVE_INFINITY;
  let previous = '';
  for (const token of tokens) {
    const keyword = keywordOf(text, token);
    if (token.kind === 'open') depth += 1;
    else if (token.kind === 'close') {
      if (depth === subqueryDepth) subqueryDepth = Number.POSITIVE_INFINITY;
      depth -= 1;
    } else if (depth > 0) {
      if (queryVerbs.has(keyword)) subqueryDepth = Math.min(subqueryDepth, depth);
      if (place === 'rows' && depth < subqueryDepth && previous !== 'IN') found.push(token);
    } else if (keyword === 'INTO') place = 'before-rows';
    else if (place === 'before-rows' && keyword === 'VALUES') place = 'rows';
    else if (otherVerbs.has(keyword) || (place === 'rows' && token.kind !== 'comma'))
      place = 'elsewhere';
    previous = keyword;
  }
  return found;
};
