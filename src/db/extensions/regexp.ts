// The function behind `text REGEXP pattern`. RE2 matches in time linear in the text.
import { createRequire } from 'node:module';
import { LRUCache } from 'lru-cache';
import type { RE2JS } from 're2js';
import { messageOf } from '#errors.ts';
import { functionError, type Value } from './scalar-function.ts';

/** On first use, because it costs every process 4 MiB and a slower start. */
const loadEngine = (): typeof RE2JS => createRequire(import.meta.url)('re2js').RE2JS;

const compile = (pattern: string): RE2JS => {
  const engine = loadEngine();
  try {
    return engine.compile(pattern);
  } catch (error) {
    throw functionError(`REGEXP: ${messageOf(error)}`);
  }
};

const programBytesMax = 16 * 1024 * 1024;
const instructionBytes = 200;

/**
 * The library also gives each pattern up to 8 MiB of automaton states. The largest programs stay
 * cached, though alone, because they would otherwise be compiled for each row.
 */
const patterns = new LRUCache<string, RE2JS>({
  max: 32,
  maxSize: programBytesMax,
  sizeCalculation: (program, pattern) =>
    Math.min(programBytesMax, 2 * pattern.length + instructionBytes * program.programSize()),
  memoMethod: compile,
});

const textOf = (value: NonNullable<Value>): string => {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  // As SQLite writes a whole REAL.
  return typeof value === 'number' && Number.isSafeInteger(value) ? `${value}.0` : String(value);
};

/** 1 if the pattern matches anywhere in the text, otherwise 0; NULL if either is NULL. */
export const regexp = (pattern: Value, text: Value): Value =>
  pattern === null || text === null
    ? null
    : BigInt(patterns.memo(textOf(pattern)).test(textOf(text)));
