// Runs the statements of one command within a transaction that is open, and records in the outcome
// chain what each did. Which transaction that is, and what happens when it ends, is the applier's.

import type { CommandWork, Unit } from './apply-work.ts';
import type { OutcomeChain } from './outcome-chain.ts';
import { errorText } from './result-text.ts';
import type { PieceOutcome, PieceRunner } from './run-piece.ts';

/** What a stretch of a command's units did. */
export interface CommandResult {
  /** Elements of `results`, one a statement. */
  readonly texts: string[];
  /** Number of the unit that comes next; the number of units when all are done. */
  readonly next: number;
  /** A statement failed (with `transaction`, the command ends there). */
  readonly failed: boolean;
  /** A statement changed the schema. */
  readonly schemaChanged: boolean;
}

const changesSchema = ({ cached, at }: Unit): boolean => {
  const piece = cached.pieces[at];
  return piece?.access === 'schema' && !piece.explained;
};

const notRun = 'not run: a change of the schema before it in this request has failed';

/**
 * Where a command goes on when unit `at` has failed, and the results of statements that are left
 * out. The rest of its text never runs. If that held a change of the schema nothing else does:
 * it was judged for a schema that has not come to be.
 */
export const behindFailure = (
  { units, command }: CommandWork,
  at: number,
  render: number,
): Pick<CommandResult, 'next' | 'texts'> => {
  let next = at + 1;
  while (units[next - 1]?.last === false) next += 1;
  const needsNoStop = command.transaction || !command.changesSchema;
  if (needsNoStop || !units.slice(at, next).some(changesSchema)) return { next, texts: [] };
  const left = render === 0 ? [] : units.slice(next).filter(({ last }) => last);
  return { next: units.length, texts: left.map(() => errorText(render, notRun, false)) };
};

const recordAll = (all: readonly PieceOutcome[], chain: OutcomeChain, texts: string[]): void => {
  for (const { code, rowsAffected, lastInsertId, text } of all) {
    chain.record(code, rowsAffected, lastInsertId);
    if (text !== '') texts.push(text);
  }
};

/** Runs units `from` up to `until` (all: the number of units). @throws MachineError */
export const runUnits = (
  runner: PieceRunner,
  chain: OutcomeChain,
  work: CommandWork,
  range: { readonly from: number; readonly until: number; readonly render: number },
): CommandResult => {
  const texts: string[] = [];
  let failed = false;
  let schemaChanged = false;
  let at = range.from;
  while (at < range.until) {
    const merged = runner.runMerged(work, at, range.until, range.render);
    if (merged !== undefined) {
      recordAll(merged, chain, texts);
      at += merged.length;
      continue;
    }
    const unit = work.units[at];
    if (unit === undefined) break;
    const outcome = runner.run(unit, range.render);
    chain.record(outcome.code, outcome.rowsAffected, outcome.lastInsertId);
    const ok = outcome.code === '';
    if (range.render !== 0 && (!ok || unit.last)) texts.push(outcome.text);
    if (ok && work.touchesSchema && changesSchema(unit)) schemaChanged = true;
    if (ok) {
      at += 1;
      continue;
    }
    const behind = behindFailure(work, at, range.render);
    texts.push(...behind.texts);
    at = behind.next;
    failed = true;
    runner.undone();
    if (work.command.transaction) break;
  }
  return { texts, next: at, failed, schemaChanged };
};
