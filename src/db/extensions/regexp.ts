// The function behind `text REGEXP pattern`. RE2 matches in time linear in the text.
import { createRequire } from 'node:module';
import { LRUCache } from 'lru-cache';
import type { RE2JS } from 're2js';
import { messageOf } from '#base/errors.ts';
import { functionError, type Value } from './scalar-function.ts';

/** On first use, because it costs every process 4 MiB and a slower start. */
const loadEngine = (): typeof RE2JS => createRequire(import.meta.url)('re2js').RE2JS;

let buildingMs = 0;

const compile = (pattern: string): RE2JS => {
  const engine = loadEngine();
  const startedMs = performance.now();
  try {
    return engine.compile(pattern);
  } catch (error) {
    throw functionError(`REGEXP: ${messageOf(error)}`);
  } finally {
    buildingMs += performance.now() - startedMs;
  }
};

/** Room for three patterns with full automata. */
const cacheBytesMax = 32 * 1024 * 1024;
const instructionBytes = 200;
/** A pattern's size is updated whenever its automaton has grown by this much. */
const growthBytes = 64 * 1024;

interface Compiled {
  readonly program: RE2JS;
  /** The size of its automaton when it was cached. */
  readonly automatonBytes: number;
}

/** The library builds up to 8 MiB of automaton states for a pattern while it matches. */
const automatonBytesOf = (program: RE2JS): number => {
  const automaton = program.re2().lazyDFA;
  return automaton ? automaton.stateBudget - automaton.memBudget : 0;
};

/** The largest programs stay cached, though alone, or they would be compiled for each row. */
const patterns = new LRUCache<string, Compiled>({
  max: 32,
  maxSize: cacheBytesMax,
  sizeCalculation: ({ program, automatonBytes }, pattern) =>
    Math.min(
      cacheBytesMax,
      2 * pattern.length + instructionBytes * program.programSize() + automatonBytes,
    ),
  memoMethod: (pattern) => ({ program: compile(pattern), automatonBytes: 0 }),
});

const matches = (pattern: string, text: string): boolean => {
  const { program, automatonBytes: cachedBytes } = patterns.memo(pattern);
  const bytesBefore = automatonBytesOf(program);
  const startedMs = performance.now();
  const isMatch = program.test(text);
  const automatonBytes = automatonBytesOf(program);
  if (automatonBytes !== bytesBefore) buildingMs += performance.now() - startedMs;
  if (automatonBytes > cachedBytes + growthBytes) {
    patterns.delete(pattern);
    patterns.set(pattern, { program, automatonBytes });
  }
  return isMatch;
};

/** The time that the cached patterns and their automata took to build, at most. */
export const patternsBuildingMs = (): number => buildingMs;

/** Frees the memory of all compiled patterns. */
export const forgetPatterns = (): void => {
  patterns.clear();
  buildingMs = 0;
};

const textOf = (value: NonNullable<Value>): string => {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  // As SQLite writes a whole REAL.
  return typeof value === 'number' && Number.isSafeInteger(value) ? `${value}.0` : String(value);
};

/** 1 if the pattern matches anywhere in the text, otherwise 0; NULL if either is NULL. */
export const regexp = (pattern: Value, text: Value): Value =>
  pattern === null || text === null ? null : BigInt(matches(textOf(pattern), textOf(text)));
