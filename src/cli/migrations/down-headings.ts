// Notices a down section under a heading that is no known marker. Running it would lose data, and
// skipping it on a guess would record half a migration as applied, so the file is refused.

import { readScript } from '#db/load/read-script.ts';
import { tokenFrom } from '#db/sql/tokenizer.ts';

const downWord = /^(?:downs?|downgrade|rollback|undo|revert|reverse|teardown)$/;

/** The words that a heading may have beside its down word. */
const fillers: ReadonlySet<string> = new Set(
  `above begin below changes db everything following for goose here is it migrate migration
  migrations of only part run schema script section sql start starts statements step steps the
  these this to use`.split(/\s+/),
);

/** A name in quotes keeps them, so that Prisma's "The `down` column" has no down word. */
const wordsOf = (phrase: string): readonly string[] =>
  phrase
    .replaceAll(/(?<=\p{Ll})(?=\p{Lu})/gu, ' ')
    .toLowerCase()
    .replaceAll(/(?<=roll)[ _-](?=back)|(?<=tear)[ _-](?=down)/g, '')
    .match(/[\p{L}`'"]+/gu)
    ?.filter((word) => !fillers.has(word)) ?? [];

const isHeading = (line: string, followsSql: boolean): boolean => {
  const phrases = line.split(/[:;.()[\]]|\s[-–—]+\s/).map(wordsOf);
  if (phrases.some((words) => words.length > 0 && words.every((word) => downWord.test(word))))
    return true;
  // At the top, "Revert the new prices" says what the migration is for.
  if (!followsSql) return false;
  // "Down" also begins prose, such as "Down payments", and a line that has been wrapped.
  const [first = '', second] = phrases.flat();
  return downWord.test(first) && (first !== 'down' || second === 'drop' || /DOWN|own,/.test(line));
};

/** The offset of the first line of a comment that seems to head a down section with SQL in it. */
export const findDownHeading = (script: string): number | undefined => {
  let end = 0;
  for (const { text } of readScript([Buffer.from(script)])) {
    let first = tokenFrom(script, end);
    while (first !== undefined && script[first.start] === ';') first = tokenFrom(script, first.end);
    const start = first?.start ?? script.length;
    const followsSql = end > 0;
    for (const { 0: line, index } of script.slice(end, start).matchAll(/[^\n]+/g)) {
      // As with a marker, a comment that ends a line of SQL is a remark on that line.
      const isRemark = followsSql && index === 0 && /^;\s*--/.test(line);
      if (!isRemark && isHeading(line, followsSql)) return end + index;
    }
    end = start + text.length;
  }
  return undefined;
};
