// Cuts SQL text into steps, each of which is one ordinary write. A step starts on a connection of
// its own, so it repeats the pragmas that are in effect.

import { payloadBytesMax } from '#base/limits.ts';
import { leadingKeywords, leadingTokens, type ScriptStatement } from '#db/load/read-script.ts';
import { classifyStatement, isPlainControl, type ScriptAction } from '#db/load/scan-script.ts';
import { parseUserText } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { scriptError } from '#protocol/load-errors.ts';

/** Consecutive statements of a script. */
export interface Step {
  /** How many statements of the script precede it, and precede the next step. */
  readonly start: number;
  readonly end: number;
  /** The line on which it begins. */
  readonly line: number;
  /** What to send. Each has the line on which it begins in the script. */
  readonly statements: readonly ScriptStatement[];
}

/** The work of one step, in bytes of INSERT statements. Other writes wait for it. */
const stepCostMax = 2 * 1024 * 1024;
const statementCostMin = stepCostMax / 10_000;
const schemaChangeCost = stepCostMax / 100;
/** Building an index takes about this share of the time that inserting its rows took. */
const indexCostShare = 0.1;

interface Item {
  /** Undefined if it is not sent. */
  readonly statement: ScriptStatement | undefined;
  readonly line: number;
  readonly cost: number;
  /** The pragmas that are in effect before it. */
  readonly pragmas: ReadonlyMap<string, ScriptStatement>;
  /** It is not within one of the script's transactions, so a step should rather begin here. */
  readonly isBoundary: boolean;
  /** It calls `last_insert_rowid()` or `changes()`. */
  readonly readsCounters: boolean;
  /** It turns foreign keys on or off. One write cannot cascade if it also writes without them. */
  readonly switchesKeys: boolean;
}

/**
 * The steps after the first `start` statements. Starting at any of them gives the same steps again.
 *
 * @param isDump see `ScriptPlan`
 * @throws CodedError `statement_refused` for a statement that would mean something else in steps
 */
export function* stepsOf(
  script: Iterable<ScriptStatement>,
  isDump: boolean,
  start = 0,
): Generator<Step> {
  const state = new ScriptState(isDump);
  const items: Item[] = [];
  let first = start;
  let count = 0;
  let cost = 0;
  const take = (length: number): Step => {
    const taken = items.splice(0, length);
    cost = items.reduce((sum, item) => sum + item.cost, 0);
    first += length;
    const statements = statementsOf(taken, first > length);
    return { start: first - length, end: first, line: taken[0]?.line ?? 1, statements };
  };
  for (const statement of script) {
    const item = state.read(statement);
    if (count++ < start) continue;
    if (item.switchesKeys && items.length > 0) yield take(items.length);
    items.push(item);
    cost += item.cost;
    while (cost > stepCostMax && !item.readsCounters && items.length > 1) {
      const boundary = items.findLastIndex((one) => one.isBoundary && !one.readsCounters);
      yield take(boundary > 0 ? boundary : items.length - 1);
    }
  }
  if (items.length > 0) yield take(items.length);
}

const notInSteps = ({ line }: ScriptStatement, reason: string) =>
  scriptError(line, `${reason}; load this file without --in-steps`, 'statement_refused');

const statementsOf = (items: readonly Item[], followsAnother: boolean): ScriptStatement[] => {
  const reader = items.find(
    ({ statement, readsCounters }) =>
      readsCounters || /^(?:INSERT|REPLACE)\b/i.test(statement?.text ?? ''),
  );
  if (followsAnother && reader?.readsCounters === true && reader.statement !== undefined)
    throw notInSteps(reader.statement, 'it asks for the rowid or the changes of an earlier step');
  const own = items.flatMap(({ statement }) => statement ?? []);
  return own.length === 0 ? [] : [...(items[0]?.pragmas.values() ?? []), ...own];
};

/** Follows what the statements of a script would do to a single connection. */
class ScriptState {
  readonly #isDump: boolean;
  /** Replaced on each change, because items refer to it. */
  #pragmas: ReadonlyMap<string, ScriptStatement> = new Map();
  #isInTransaction = false;
  /** The bytes of the rows of each table that the script has created. */
  readonly #tableBytes = new Map<string, number>();

  constructor(isDump: boolean) {
    this.#isDump = isDump;
  }

  read(statement: ScriptStatement): Item {
    const { text, line } = statement;
    const before = { line, pragmas: this.#pragmas, isBoundary: !this.#isInTransaction };
    const action = classifyStatement(text);
    const isSent = this.#follow(statement, action);
    const switchesKeys =
      before.pragmas.get('foreign_keys')?.text !== this.#pragmas.get('foreign_keys')?.text;
    const place = { ...before, switchesKeys };
    if (!isSent)
      return { ...place, statement: undefined, cost: statementCostMin, readsCounters: false };
    const readsCounters =
      /changes|last_insert_rowid/i.test(text) && !/^CREATE/i.test(text) && callsCounters(text);
    return { ...place, statement, cost: this.#costOf(text, action), readsCounters };
  }

  /** Returns whether the statement is sent. */
  #follow(statement: ScriptStatement, action: ScriptAction): boolean {
    const { text } = statement;
    const verb = action.kind === 'other' ? action.verb : '';
    if (action.kind === 'rollback' || verb === 'ROLLBACK')
      throw notInSteps(statement, 'ROLLBACK cannot undo the steps before it');
    if (text.length > payloadBytesMax)
      throw notInSteps(statement, 'the statement is too long for one write');
    if (/^CREATE/i.test(text) && isTemporary(text))
      throw notInSteps(statement, 'a TEMP object would end with its step');
    if ((action.kind === 'begin' || action.kind === 'commit') && isPlainControl(text)) {
      this.#isInTransaction = action.kind === 'begin';
      if (action.kind === 'commit') this.#setPragma('defer_foreign_keys', undefined);
      return false;
    }
    if (verb === 'SAVEPOINT' || verb === 'RELEASE') return leadingTokens(text, 4).length > 3;
    const pragma = verb === 'PRAGMA' ? parseUserText(text).statements[0]?.pragma : undefined;
    if (pragma?.treatment === 'request') {
      // SQLite ignores it within a transaction.
      if (pragma.name === 'foreign_keys' && this.#isInTransaction) return false;
      this.#setPragma(pragma.name, statement);
    }
    return action.kind !== 'skip' && !(this.#isDump && action.kind === 'clear-counters');
  }

  #setPragma(name: string, statement: ScriptStatement | undefined): void {
    const pragmas = new Map(this.#pragmas);
    if (statement === undefined) pragmas.delete(name);
    else pragmas.set(name, statement);
    this.#pragmas = pragmas;
  }

  #costOf(text: string, action: ScriptAction): number {
    const bytes = Buffer.byteLength(text);
    const verb = action.kind === 'other' ? action.verb : '';
    if (action.kind === 'create-table') this.#tableBytes.set(action.table, 0);
    if (verb === 'INSERT' || verb === 'REPLACE') {
      const table = nameAfter(text, 'INTO');
      const before = this.#tableBytes.get(table);
      if (before !== undefined) this.#tableBytes.set(table, before + bytes);
    }
    if (!/^(?:CREATE|ALTER|DROP)\b/i.test(text)) return Math.max(bytes, statementCostMin);
    if (!/\bINDEX\b/.test(leadingKeywords(text, 3)) || verb !== 'CREATE') return schemaChangeCost;
    const tableBytes = this.#tableBytes.get(nameAfter(text, 'ON')) ?? Infinity;
    return Math.min(stepCostMax, schemaChangeCost + indexCostShare * tableBytes);
  }
}

const callsCounters = (text: string): boolean =>
  tokensOf(text).some(
    (token, at, tokens) =>
      tokens[at + 1]?.kind === 'open' &&
      tokens[at + 2]?.kind === 'close' &&
      /^(?:changes|last_insert_rowid)$/.test(nameOf(text, token)),
  );

const isTemporary = (text: string): boolean => {
  const tokens = leadingTokens(text, 8);
  const dot = tokens.findIndex(({ kind }) => kind === 'dot');
  return (
    /^TEMP(?:ORARY)?$/.test(keywordOf(text, tokens[1])) || nameOf(text, tokens[dot - 1]) === 'temp'
  );
};

/** The lower-case name after a keyword at the start of a statement. */
const nameAfter = (text: string, keyword: string): string => {
  const tokens = leadingTokens(text, 10);
  return nameOf(text, tokens[tokens.findIndex((token) => keywordOf(text, token) === keyword) + 1]);
};
