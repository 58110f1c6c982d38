// What differs here in a database that Django's own backend for SQLite has made. Its REGEXP is
// Python's, while ours is RE2's. Our backend for Django translates each pattern before it sends it.

import { CodedError } from '#base/errors.ts';
import { regexp } from '#db/extensions/regexp.ts';
import { keywordOf, tokensOf } from '#db/sql/tokenizer.ts';
import { sqlErrorFrom } from '#db/sqlite/connection.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import { djangoAdvice } from '#protocol/load-objections.ts';

const isDjangoSchema = (objects: readonly SchemaObject[]): boolean =>
  objects.some(({ type, name }) => type === 'table' && name === 'django_migrations');

/** Adds the way in that works to the refusal of a file, if that is Django's. */
export const withDjangoAdvice = (error: unknown, objects: readonly SchemaObject[]): unknown => {
  const isRefusal = error instanceof CodedError && error.code === 'bad_request';
  if (!isRefusal || !isDjangoSchema(objects)) return error;
  const hint = `${error.details.hint ?? ''} ${djangoAdvice}`.trim();
  return new CodedError(error.code, error.message, { ...error.details, hint });
};

/** Describes each pattern that matches other texts here than in Python. */
export const findPythonPatterns = (objects: readonly SchemaObject[]): readonly string[] =>
  (isDjangoSchema(objects) ? objects : []).flatMap(({ name, sql }) =>
    [...new Set(patternsIn(sql))].flatMap((pattern) => {
      const difference = differenceOf(pattern);
      return difference === undefined
        ? []
        : `in the pattern '${pattern}' of ${name}, ${difference}`;
    }),
  );

/** Django writes `REGEXP 'a'`, and `REGEXP '(?i)' || 'a'`. */
function* patternsIn(sql: string): Generator<string> {
  let pattern: string | undefined;
  for (const token of tokensOf(sql)) {
    const text = sql.slice(token.start, token.end);
    if (keywordOf(sql, token) === 'REGEXP') pattern = '';
    else if (pattern === undefined || text === '|' || text === '(') continue;
    else if (token.kind === 'string') pattern += text.slice(1, -1).replaceAll("''", "'");
    else {
      yield pattern;
      pattern = undefined;
    }
  }
  if (pattern !== undefined) yield pattern;
}

const differenceOf = (pattern: string): string | undefined => {
  if (!isValid(pattern)) return 'the syntax is not valid here';
  const escapes = pattern.match(/\\./gs) ?? [];
  const unescaped = pattern.replace(/\\./gs, '\0');
  const outsideClasses = unescaped.replace(/\[\^?.[^\]]*\]/gs, '\0');
  // Our backend writes each character as a class with a code, and keeps only a \b for ASCII.
  const unicode = /\[\^?\\x/.test(pattern) ? /[dsw]/i : /[bdsw]/i;
  const narrower = escapes.find((one) => unicode.test(one));
  if (narrower !== undefined) return `${narrower} knows only ASCII here`;
  const flags = /^(?:\(\?[a-z]+\))*/.exec(pattern)?.[0] ?? '';
  if (!flags.includes('m') && outsideClasses.replaceAll('(?m:$)', '').includes('$'))
    return '$ does not match before a final newline here';
  if (/\{,\d*\}/.test(outsideClasses)) return 'a repeat without its least count is text here';
  if (/\[:\^?[a-z]+:\]\]/.test(unescaped)) return 'a name in [: :] is a class here';
  if (flags.includes('i') && /[iİı]|\[[^\]]*[a-h]-[j-z]/i.test(unescaped.slice(flags.length)))
    return 'i does not match the Turkish dotted and dotless i here';
  return undefined;
};

const isValid = (pattern: string): boolean => {
  try {
    regexp(pattern, '');
    return true;
  } catch (error) {
    if (sqlErrorFrom(error) === undefined) throw error;
    return false;
  }
};
