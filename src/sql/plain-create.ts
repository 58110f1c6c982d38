// Schema statements that only add an object: what they do follows from their text, the names that
// are taken and the table that they name. They have no plan and fire no trigger, so neither
// statistics nor the order of objects in memory show in them.
import { selectedText } from './schema-rules.ts';
import type { ParsedStatement } from './statement-text.ts';
import { keywordOf } from './tokenizer.ts';

const plainKinds: ReadonlySet<string> = new Set(['TABLE', 'INDEX', 'UNIQUE', 'VIEW', 'TRIGGER']);

/** Whether it makes an index, a view, a trigger, or a table that is neither virtual nor filled. */
export const isPlainCreate = (parsed: ParsedStatement | undefined): boolean =>
  parsed?.verb === 'CREATE' &&
  !parsed.explained &&
  plainKinds.has(keywordOf(parsed.text, parsed.tokens[1])) &&
  selectedText(parsed) === undefined;
