// Sends one script every way, and compares what happens with plain SQLite.
import { drawFrom } from '#test/db/invariance/draw.ts';
import type { ScriptCase } from './generate.ts';
import { type Expectation, expectationOf } from './oracle.ts';
import type { Target } from './target.ts';
import { largeStatement, type Way, ways } from './ways.ts';

export interface Targets {
  readonly withKeys: Target;
  readonly withoutKeys: Target;
}

export interface Comparison {
  readonly way: string;
  /** What happened, in words that are the same for all cases of a kind. */
  readonly outcome: string;
  /** The case and what differs, if the outcome breaks a rule. */
  readonly fault: string | undefined;
}

const anyWay = /./;

/** All that may fail although SQLite runs it: the kinds of way, and the error. */
const refusals: Readonly<Record<string, readonly [RegExp, RegExp]>> = {
  'a DROP that might cascade': [anyWay, /cannot drop the table/],
  'keys both on and off in one request': [/rqlite|libsql/, /writes both while PRAGMA foreign_keys/],
  'keys off without a following statement': [/rqlite|libsql/, /foreign_keys=OFF ends with its/],
  'keys on without a following statement': [/rqlite/, /PRAGMA foreign_keys ends with its/],
  'a savepoint without BEGIN': [/libsql/, /savepoints need a transaction/],
  'keys switched inside a transaction': [/restore|steps/, /ignores PRAGMA foreign_keys inside/],
  'a deferral that ends inside a later transaction': [/restore|steps/, /turn it off after/],
  'counters in several steps': [/steps/, /cannot see an earlier step/],
  'a large transaction that changes rows': [/steps/, /too large for one step/],
};

/**
 * @param seed decides where the script is cut and stopped
 * @param only matches the names of the ways to try
 */
export const compareCase = async (
  targets: Targets,
  { foreignKeys, setup, script: original }: ScriptCase,
  seed: number,
  only?: RegExp,
): Promise<readonly Comparison[]> => {
  const target = foreignKeys ? targets.withKeys : targets.withoutKeys;
  const comparisons: Comparison[] = [];
  let content = '';
  for (const [at, way] of ways.entries()) {
    const draw = drawFrom(100 * seed + at);
    if (!(only?.test(way.name) ?? draw.chance(way.percent ?? 100))) continue;
    const script = way.adapt === undefined ? original : way.adapt(original, draw);
    if (script === undefined) continue;
    const expected = expectationOf(setup, script, {
      foreignKeys: foreignKeys || way.kind === 'libsql',
      hasLastingDeferral: way.kind === 'restore' || way.kind === 'steps',
    });
    if (way.kind === 'rqlite' && expected.hasIgnoredPragma) continue;
    if (content !== expected.states[0]?.content) await target.reset(setup);
    const error = await way.run(target, script, draw);
    content = await target.content();
    const [outcome, isAllowed] = classify(way, script, expected, error, content);
    const fault = [
      `foreign keys ${foreignKeys ? 'on' : 'off'}; ${setup.join('; ')}`,
      `script: ${script.map((sql) => sql.slice(0, 200)).join('; ')}`,
      `error: ${error?.slice(0, 1000)}`,
      `content:\n${content}`,
      `SQLite, ${expected.ending} after ${expected.states.length - 1} statements:\n${expected.states.at(-1)?.content}`,
    ].join('\n');
    comparisons.push({ way: way.name, outcome, fault: isAllowed ? undefined : fault });
  }
  return comparisons;
};

const classify = (
  way: Way,
  script: readonly string[],
  { states, ending, hasForgottenOrphan }: Expectation,
  error: string | undefined,
  content: string,
): readonly [outcome: string, isAllowed: boolean] => {
  if (error === undefined) {
    if (ending === 'cascade') return ['a DROP has changed another table', false];
    if (ending === 'failure') return ['it succeeds, but SQLite fails', false];
    const isSame = content === states.at(-1)?.content;
    return isSame ? ['the same success', true] : ['it succeeds with other content', false];
  }
  const mayBeCut = way.kind === 'steps' && script.includes(largeStatement);
  const mayRemain = ({ isBoundary }: Expectation['states'][number], at: number): boolean =>
    way.kind === 'restore' ? at === 0 : isBoundary || (mayBeCut && onlyAdds(script, states, at));
  if (!states.some((state, at) => state.content === content && mayRemain(state, at)))
    return ['a failure has left a part', false];
  if (ending !== 'success')
    return [`the same ${ending === 'cascade' ? 'DROP' : 'script'} fails`, true];
  const [refusal] =
    Object.entries(refusals).find(
      ([, [kinds, text]]) => kinds.test(way.kind) && text.test(error),
    ) ?? [];
  if (refusal !== undefined) return [`refused: ${refusal}`, true];
  if (mayBeCut && /FOREIGN KEY constraint failed.*foreign_keys=OFF/.test(error))
    return ['refused: a deferred key that spans steps', true];
  if (hasForgottenOrphan && error.includes('FOREIGN KEY constraint failed'))
    return ['refused: an orphan that SQLite forgets', true];
  const loadsFile = /load|restore|steps/.test(way.name);
  if (loadsFile && lacksParent(states.at(-1)?.content) && error.includes('--allow broken-keys'))
    return ['refused: a key whose parent table is gone', true];
  return ['it fails, but SQLite succeeds', false];
};

/** Whether a foreign key names a table that this content does not have. */
const lacksParent = (content = ''): boolean =>
  [...content.matchAll(/REFERENCES "?(\w+)/g)].some(
    ([, parent]) => !`\n${content}`.includes(`\n${parent}: `),
  );

/** Whether the transaction that is open after `count` statements has only created and inserted. */
const onlyAdds = (script: readonly string[], states: Expectation['states'], count: number) => {
  const start = states.slice(0, count).findLastIndex(({ isBoundary }) => isBoundary);
  return !script
    .slice(start, count)
    .some((sql) => /^(?:UPDATE|DELETE|DROP|ALTER)|REPLACE/.test(sql));
};
