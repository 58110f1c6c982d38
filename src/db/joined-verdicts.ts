// The verdict on several statements in one text: as strict as the strictest, rows of the last. What
// each makes longer those behind it may make longer still.
import { StoredLengths } from '#command/stored-lengths.ts';
import type { Allowed } from '#command/verdict.ts';
import { storedWritesMax } from '#limits.ts';
import { type Cost, costless, type StatementCost } from './judge-cost.ts';

/** The verdict on an empty text. */
export const nothing: Allowed = {
  kind: 'allowed',
  access: 'read',
  returnsRows: false,
  parameters: 0,
  reads: [],
  writes: [],
  ...costless,
  touches: 0,
  moves: [],
  scans: [],
  fills: [],
  frees: false,
  unordered: false,
  onlyInQueries: false,
};

const costRank: Readonly<Record<Cost, number>> = { small: 0, large: 1, unbounded: 2 };
const holdsRank: Readonly<Record<Allowed['holds'], number>> = { always: 0, awhile: 1, once: 2 };
const accessRank: Readonly<Record<Allowed['access'], number>> = { read: 0, write: 1, schema: 2 };

/** Behind so many turns whatever feeds on itself has grown beyond all bounds. */
const turnsSeen = 8;

/**
 * A write that makes stored values longer out of what it has written itself, row by row, does so as
 * often as its loops turn. Rows of a table may be many more by the time it runs.
 */
export const withOwnGrowth = (verdict: Allowed): Allowed => {
  const { moves, steps, holds, cost } = verdict;
  if (cost !== 'small') return verdict;
  const lengths = new StoredLengths();
  const turns = holds === 'always' ? Math.min(turnsSeen, Math.max(1, steps)) : turnsSeen;
  for (let turn = 0; turn < turns; turn += 1) {
    if (lengths.run(moves)) return { ...verdict, cost: 'large' };
  }
  return verdict;
};

const joinedCost = (left: StatementCost, right: StatementCost): StatementCost => ({
  cost: costRank[left.cost] > costRank[right.cost] ? left.cost : right.cost,
  copies: Math.max(left.copies, right.copies),
  steps: left.steps + right.steps,
  searches: left.searches + right.searches,
  bytes: left.bytes + right.bytes,
  holds: holdsRank[left.holds] > holdsRank[right.holds] ? left.holds : right.holds,
});

/** The verdict on two statements, or on what was joined and the next one. */
export const joined = (left: Allowed, right: Allowed): Allowed => ({
  kind: 'allowed',
  access: accessRank[left.access] > accessRank[right.access] ? left.access : right.access,
  returnsRows: right.returnsRows,
  parameters: left.parameters + right.parameters,
  reads: [...new Set([...left.reads, ...right.reads])],
  writes: [...new Set([...left.writes, ...right.writes])],
  scans: [...new Set([...left.scans, ...right.scans])],
  fills: [...new Set([...left.fills, ...right.fills])],
  ...joinedCost(left, right),
  touches: left.touches + right.touches,
  // So many are tried out by their number.
  moves: left.touches > storedWritesMax ? left.moves : [...left.moves, ...right.moves],
  frees: right.frees && (left === nothing || left.frees),
  unordered: left.unordered || right.unordered,
  onlyInQueries: left.onlyInQueries || right.onlyInQueries,
});
