// Splits SQL text so that each statement gets its own result. A semicolon ends a statement unless
// it is in a string, quoted name, comment or trigger body. Validation is left to the server.

/** One token. An unterminated one extends to the end of the text. */
const token = new RegExp(
  [
    String.raw`\s+`,
    String.raw`--[^\n]*`,
    String.raw`/\*[\s\S]*?(?:\*/|$)`,
    "'[^']*(?:''[^']*)*(?:'|$)",
    '"[^"]*(?:""[^"]*)*(?:"|$)',
    '`[^`]*(?:``[^`]*)*(?:`|$)',
    String.raw`\[[^\]]*(?:\]|$)`,
    String.raw`[\p{L}\p{N}_$]+`,
    String.raw`[\s\S]`,
  ].join('|'),
  'gu',
);

/** A trigger body contains semicolons and ends with `; END ;`. */
const trigger = /^(?:EXPLAIN (?:QUERY PLAN )?)?CREATE (?:TEMP |TEMPORARY )?TRIGGER\b/;

/** Enough words to recognize EXPLAIN QUERY PLAN CREATE TEMP TRIGGER. */
const leadingWordsMax = 6;

/**
 * The statements of a text, in order, without their semicolons; empty ones are left out.
 *
 * @param {string} sql
 * @returns {string[]}
 */
export const splitStatements = (sql) => {
  /** @type {string[]} */
  const statements = [];
  /** @type {string[]} */
  let words = [];
  let start = -1;
  let last = '';
  let beforeLast = '';
  /** @param {number} end */
  const close = (end) => {
    if (start !== -1) statements.push(sql.slice(start, end).trimEnd());
    start = -1;
    words = [];
    last = '';
    beforeLast = '';
  };
  for (const { 0: text, index } of sql.matchAll(token)) {
    if (/^(?:\s|--|\/\*)/.test(text)) continue;
    const inTrigger = trigger.test(words.join(' '));
    if (text === ';' && (!inTrigger || (last === 'END' && beforeLast === ';'))) {
      close(index);
      continue;
    }
    if (start === -1) start = index;
    if (words.length < leadingWordsMax) words.push(text.toUpperCase());
    beforeLast = last;
    last = text.toUpperCase();
  }
  close(sql.length);
  return statements;
};
