// Cuts SQL text into steps, each of which is one ordinary write. A step starts on a connection of
// its own, so it repeats the pragmas and reopens the transaction that are in effect.

import { createHash } from 'node:crypto';
import { loadSchemaChangesMax, payloadBytesMax } from '#base/limits.ts';
import { createsTemporary, mentionsCounters, usesPreviousStatement } from '#cli/shell/script.ts';
import {
  type InterpretedStatement,
  interpretScript,
  statementsToRestore,
} from '#db/load/interpret-script.ts';
import { leadingKeywords, leadingTokens, type ScriptStatement } from '#db/load/read-script.ts';
import { scanScript } from '#db/load/scan-script.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { scriptError } from '#protocol/load-errors.ts';

/** Consecutive statements of a script. */
export interface Step {
  /**
   * The step has the script's statements from `start` up to, but without, `end`, counted from 0.
   */
  readonly start: number;
  readonly end: number;
  /**
   * A hash of all statements before `end`, as 12 hexadecimal digits. With it, a resumed import
   * notices that the applied part of the file was edited.
   */
  readonly digest: string;
  /** The line on which it begins. */
  readonly line: number;
  /** The step begins inside one of the script's transactions, which was too large for one step. */
  readonly isInTransaction: boolean;
  /** The statements to send, each with its line in the script. Empty if the step has no effect. */
  readonly statements: readonly Pick<ScriptStatement, 'text' | 'line'>[];
}

/** A transaction within both limits is never cut. */
const stepBytesMax = 2 * 1024 * 1024;
const stepStatementsMax = 10_000;

/**
 * Other writes wait while a step runs, so its work is limited. Each statement has a cost, and a
 * step is full at a total of 1. The cost is estimated from the text instead of measured, because a
 * resumed import must cut the script at the same places.
 */
const rowCostMin = 1 / stepStatementsMax;
const otherCost = 1 / 100;
/** Building an index takes about this share of the time that inserting its rows took. */
const indexCostShare = 0.1;

/**
 * Checks a whole script. Returns a function that yields its steps, and its number of statements. A
 * step always begins after the first `resumeAt` statements. If the first run had a boundary there
 * too, the later steps are the same as in that run.
 *
 * @param read reads the script from its start
 * @throws CodedError `statement_refused` for a script that would mean something else in steps;
 * `bad_request` for one that cannot be loaded at all
 */
export const planSteps = (
  read: () => Iterable<ScriptStatement>,
  resumeAt = 0,
): { readonly steps: () => Iterable<Step>; readonly total: number } => {
  const { isDump, shadowLine } = scanScript(read(), endsInToken);
  const interpret = () => interpretScript(read(), { isDump, foreignKeys: undefined });
  const steps = () => pack(groupsOf(interpret()), resumeAt);
  try {
    if (shadowLine !== undefined)
      throw notInSteps(shadowLine, 'no ordinary write can fill the storage of a virtual table');
    return { steps, total: checkCounters(steps()) };
  } catch (error) {
    // The error may advise loading the file without steps. If the script has a fault that prevents
    // that too, this loop throws that error instead.
    for (const _statement of interpret());
    throw error;
  }
};

/**
 * Whether the text ends within a token, such as a string. A file that is cut off between tokens is
 * not noticed here, and fails only in its last step.
 */
const endsInToken = (text: string): boolean => tokensOf(text).at(-1)?.kind === 'illegal';

const notInSteps = (line: number, reason: string) =>
  scriptError(line, `${reason}; load this file without --in-steps`, 'statement_refused');

/**
 * Refuses a script that calls `last_insert_rowid()` or `changes()` and needs several writes,
 * because each write starts these counters afresh. Returns the number of statements.
 */
const checkCounters = (steps: Iterable<Step>): number => {
  let [writes, total] = [0, 0];
  let storedLine: number | undefined;
  let calledLine: number | undefined;
  for (const { statements, end } of steps) {
    for (const { text, line } of statements) {
      if (usesPreviousStatement(text)) calledLine ??= line;
      else if (mentionsCounters(text)) storedLine ??= line;
      // An earlier statement has stored a call in a trigger or view, which this write may run.
      else if (/^(?:INSERT|REPLACE|UPDATE|DELETE|WITH)\b/i.test(text)) calledLine ??= storedLine;
    }
    writes += Math.sign(statements.length);
    total = end;
  }
  if (writes <= 1 || calledLine === undefined) return total;
  throw notInSteps(calledLine, 'last_insert_rowid() and changes() cannot see an earlier step');
};

type Group = readonly InterpretedStatement[];

/** Groups the statements between which no step may begin. */
const groupsOf = (script: Iterable<InterpretedStatement>): Iterable<Group> => {
  const transactions = join(singly(script), isInTransaction, requireAdding);
  // Statements under a lasting `defer_foreign_keys` stay together if they fit a step. Otherwise
  // they may be cut anywhere, and the foreign keys must then hold after each step.
  return join(transactions, ({ after }) => after.isWrapped);
};

const isInTransaction = ({ after }: InterpretedStatement): boolean => after.levels.length > 0;

function* singly(script: Iterable<InterpretedStatement>): Generator<Group> {
  for (const statement of script) {
    const { text, line } = statement.source;
    if (text.length > payloadBytesMax)
      throw notInSteps(line, 'the statement is too long for one write');
    if (/^CREATE/i.test(text) && createsTemporary(text))
      throw notInSteps(line, 'a TEMP object would end with its step');
    if (text !== '') yield [statement];
  }
}

/**
 * Joins groups while `continues` holds for their last statement, if the result fits a step.
 * Otherwise they stay apart, and `onCut` is called for each of their statements.
 */
function* join(
  groups: Iterable<Group>,
  continues: (last: InterpretedStatement) => boolean,
  onCut?: (statement: InterpretedStatement) => void,
): Generator<Group> {
  const held: Group[] = [];
  let size = { bytes: 0, statements: 0, schemaChanges: 0 };
  for (const group of groups) {
    held.push(group);
    for (const { source } of group) {
      size.bytes += Buffer.byteLength(source.text);
      size.statements += 1;
      size.schemaChanges += Number(/^(?:CREATE|ALTER|DROP)\b/i.test(source.text));
    }
    const fits =
      size.bytes <= stepBytesMax &&
      size.statements <= stepStatementsMax &&
      size.schemaChanges <= loadSchemaChangesMax;
    const isEnd = !group.slice(-1).some(continues);
    if (!fits && (size.statements > 1 || !isEnd)) {
      if (onCut !== undefined) held.flat().forEach(onCut);
      yield* held.splice(0);
    } else if (isEnd) yield held.splice(0).flat();
    if (isEnd) size = { bytes: 0, statements: 0, schemaChanges: 0 };
  }
  if (held.length > 0) yield held.flat();
}

/**
 * Refuses a statement that changes or deletes data, within a transaction that has to be cut. If a
 * later step failed, the earlier steps of that transaction would stay applied.
 */
const requireAdding = ({ source: { text, line }, action }: InterpretedStatement): void => {
  if (action.kind === 'skip' || action.kind === 'set-counter') return;
  const changesRows =
    /^(?:UPDATE|DELETE|REPLACE|DROP|ALTER|ROLLBACK)\b/i.test(text) ||
    (/^(?:INSERT|WITH)\b/i.test(text) &&
      hasKeywords(text, /\b(?:UPDATE|DELETE|REPLACE)\b/i, /\b(?:UPDATE|DELETE|REPLACE INTO)\b/));
  if (!changesRows) return;
  const reason =
    'its transaction is too large for one step, and does more than create and insert, so a part of it could do harm';
  throw notInSteps(line, reason);
};

/** Matches `keywords` outside strings and names. `hint` spares most texts the tokenizer. */
const hasKeywords = (text: string, hint: RegExp, keywords: RegExp): boolean =>
  hint.test(text) && keywords.test(leadingKeywords(text, Infinity));

function* pack(groups: Iterable<Group>, resumeAt: number): Generator<Step> {
  const costs = new Costs();
  const hash = createHash('sha256');
  let items: InterpretedStatement[] = [];
  let [start, cost] = [0, 0];
  function* take(): Generator<Step> {
    const [first] = items;
    if (first === undefined) return;
    for (const { source } of items) hash.update(`${source.text}\0`);
    yield {
      start,
      end: start + items.length,
      digest: hash.copy().digest('hex').slice(0, 12),
      line: first.source.line,
      isInTransaction: first.before.levels.length > 0,
      statements: statementsOf(first, items),
    };
    [start, cost, items] = [start + items.length, 0, []];
  }
  for (const group of groups) {
    const groupCost = group.reduce((sum, item) => sum + costs.of(item), 0);
    // Actions such as ON DELETE CASCADE do not run in a write that also writes with foreign keys
    // off. So a change of that setting begins a new step.
    const switchesKeys = group[0]?.before.foreignKeys !== items[0]?.before.foreignKeys;
    if (switchesKeys || cost + groupCost > 1 + rowCostMin / 2) yield* take();
    for (const item of group) {
      if (start + items.length === resumeAt) yield* take();
      items.push(item);
    }
    cost += groupCost;
  }
  yield* take();
}

const statementsOf = (first: InterpretedStatement, items: Group): Step['statements'] => {
  const sent = items.filter(({ action }) => action.kind !== 'skip');
  if (sent.every(({ action }) => action.kind === 'control')) return [];
  const last = items.at(-1) ?? first;
  return [
    ...statementsToRestore(first.before).map((text) => ({ text, line: first.source.line })),
    ...sent.map(({ source }) => source),
    ...(isInTransaction(last) ? [{ text: 'COMMIT', line: last.source.line }] : []),
  ];
};

/** Estimates the work of each statement of a script, in order. */
class Costs {
  /** For each table that the script has created: the cost of the rows inserted so far. */
  readonly #tables = new Map<string, number>();

  of({ source: { text }, action }: InterpretedStatement): number {
    const rowCost = Math.max(Buffer.byteLength(text) / stepBytesMax, rowCostMin);
    if (action.kind === 'control' || action.kind === 'skip') return rowCost;
    if (action.kind === 'create-table') this.#tables.set(action.table, 0);
    if (/^(?:INSERT|REPLACE)\b/i.test(text)) {
      const cost = hasKeywords(text, /\bSELECT\b/i, /\bSELECT\b/) ? Infinity : rowCost;
      const table = nameAfter(text, 'INTO');
      const before = this.#tables.get(table);
      if (before !== undefined) this.#tables.set(table, before + cost);
      if (cost === rowCost) return cost;
    }
    if (!/^CREATE (?:UNIQUE )?INDEX\b/.test(leadingKeywords(text, 3)))
      return Math.max(rowCost, otherCost);
    const tableCost = this.#tables.get(nameAfter(text, 'ON')) ?? Infinity;
    return Math.min(1, otherCost + indexCostShare * tableCost);
  }
}

/** The lower-case name after a keyword at the start of a statement. */
const nameAfter = (text: string, keyword: string): string => {
  const tokens = leadingTokens(text, 10);
  return nameOf(text, tokens[tokens.findIndex((token) => keywordOf(text, token) === keyword) + 1]);
};
