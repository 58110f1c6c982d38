// Runs commands as the next entries would be applied, one behind the other, in a transaction that
// the caller undoes. Whatever a statement could tell the two apart by lets a write be quick here
// and endless there: so this is the code of batches, wherever a command can be in one.
import { applyInBatch, type CommandContext, type CommandEntry } from './apply-command.ts';
import type { CommandWork } from './apply-work.ts';
import type { Engine } from './engine.ts';
import { applyRepeated, findKept } from './keep-outcome.ts';
import { OutcomeChain } from './outcome-chain.ts';
import { runUnits } from './run-command.ts';
import { selectedText } from './schema-rules.ts';
import { type Piece, touchesSchema } from './statement-text.ts';
import { loadStatistics } from './statistics.ts';

/** No further command is begun behind so long: everybody's writes wait meanwhile. */
const togetherMsMax = 20;

/** What is rehearsed. */
export interface Rehearsal {
  /** `data` of entries. */
  readonly commands: readonly Uint8Array[];
  /** Decodes one as the entry behind the ledger's position. */
  readonly asNext: (data: Uint8Array) => CommandEntry;
  /** The schema lets no command be in a batch. */
  readonly schemaSolo: boolean;
  /** Whether a COMMIT would fail now. */
  readonly breaksDeferredKey: () => boolean;
  readonly engine: Engine;
  readonly onBegin: (work: CommandWork) => void;
}

const undoneMidway = 'a ROLLBACK of the statements before, without transaction';
const undoneAtCommit = 'a deferred foreign key that fails midway, without transaction';
const settingStays = 'a failure that may have set a full-text index, without transaction';

/** All but the making and altering of objects may have a plan: a DROP deletes rows of parents. */
const plans = (piece: Piece): boolean =>
  piece.verb === 'CREATE' ? selectedText(piece) !== undefined : piece.verb !== 'ALTER';

/** What would have transactions of its own, in one; why that shows nothing, or ''. */
const rehearseSolo = (
  { ledger, runner, functions }: CommandContext,
  work: CommandWork,
  { breaksDeferredKey, engine }: Rehearsal,
): string => {
  const { transactions, store, position, counters } = ledger;
  const { transaction } = work.command;
  const chain = new OutcomeChain();
  functions.startEntry(work.functionsOf.timeMs, work.functionsOf.seed, work.level);
  runner.startCommand(work);
  counters.start(work, 0);
  let [next, anyDone, isStale] = [0, false, false];
  for (let unit = work.units[0]; unit !== undefined; unit = work.units[next]) {
    // ON CONFLICT ROLLBACK ends the transaction: here with all before, applied with one statement.
    if (!transactions.open && anyDone) return undoneMidway;
    // Its entry would undo the statement before this one, whose rows are still here.
    if (anyDone && !transaction && breaksDeferredKey()) return undoneAtCommit;
    if (!transactions.open) transactions.begin();
    // Its entry has read the schema anew by now, and with it what statistics there are for it.
    const piece = unit.cached.pieces[unit.at];
    if (isStale && piece !== undefined && plans(piece)) {
      loadStatistics(engine);
      isStale = false;
    }
    // As each of its transactions would begin: that sets last_insert_rowid() and changes().
    if (next === 0 || !transaction) store.writeIndex(position.index, position.term);
    const range = { from: next, until: next + 1, render: 0 };
    const done = counters.through(unit, () => runUnits(runner, chain, work, range));
    if (done.failed && transaction) break;
    // Its entry would read the schema anew now, which cannot be done within a transaction.
    if (done.failed && done.next < work.units.length && runner.maySetIndex(unit))
      return settingStays;
    isStale ||= !transaction && piece !== undefined && touchesSchema(piece);
    anyDone = transactions.open || anyDone;
    ({ next } = done);
  }
  return '';
};

/**
 * The first command, and as many behind it as can share its transaction and its time. Says why the
 * last that was begun shows nothing, or ''.
 *
 * @throws MachineError
 */
export const rehearse = (context: CommandContext, rehearsal: Rehearsal): string => {
  const { ledger, runner, nowMs } = context;
  const untilMs = nowMs() + togetherMsMax;
  for (const data of rehearsal.commands) {
    const command = rehearsal.asNext(data);
    const { work } = command;
    const kept = findKept(ledger, command);
    const isSolo = kept === undefined && (work.solo || rehearsal.schemaSolo);
    if (isSolo && ledger.begun) break;
    rehearsal.onBegin(work);
    if (isSolo)
      return ledger.transactions.under(work.command, () => rehearseSolo(context, work, rehearsal));
    if (!ledger.begun) ledger.begin();
    if (kept === undefined) applyInBatch(context, command);
    else applyRepeated(ledger, command, kept);
    if (runner.stale || nowMs() >= untilMs) break;
  }
  return '';
};
