// Interprets a loaded script, so that it means the same whether it then runs as one write, on a
// copy of the database or in steps. It means what it would on one connection of SQLite.
//
// There is one exception, for the exports of Cloudflare D1. If `defer_foreign_keys` is turned on
// outside a transaction, it stays on until it is turned off. This is called a lasting deferral.

import { isPragmaOn, type Pragma } from '#db/sql/pragmas.ts';
import { parseUserText } from '#db/sql/statement-text.ts';
import { keywordOf } from '#db/sql/tokenizer.ts';
import { type Control, controlFrom, followControl } from '#db/sql/transaction-levels.ts';
import { ignoredKeysReason } from '#db/sql/unused-state.ts';
import { scriptError } from '#protocol/load-errors.ts';
import { leadingKeywords, leadingTokens, type ScriptStatement } from './read-script.ts';
import { classifyStatement, type ScriptAction } from './scan-script.ts';

export interface ScriptContext {
  /** See `ScriptPlan`. */
  readonly isDump: boolean;
  /** Whether foreign keys are on when the script begins. Undefined if that is not known. */
  readonly foreignKeys: boolean | undefined;
}

/** What the connection keeps between two statements of a script. */
export interface ScriptState {
  readonly foreignKeys: boolean | undefined;
  /** The other pragmas that are in effect, by name. */
  readonly pragmas: Readonly<Record<string, string>>;
  /** The script's open transaction and savepoints, outermost first. */
  readonly levels: readonly (Control & { readonly text: string })[];
  /**
   * Until when `defer_foreign_keys` is on: the end of the transaction, or the pragma that turns it
   * off (`lasting`).
   */
  readonly deferral: 'off' | 'transaction' | 'lasting';
  /** The interpreter has begun a transaction of its own, to keep a lasting deferral in effect. */
  readonly isWrapped: boolean;
}

/** One statement of a script, and how to run it. */
export interface InterpretedStatement {
  readonly source: ScriptStatement;
  /** `control` only changes the state. `skip` does nothing. */
  readonly action: ScriptAction | { readonly kind: 'control' };
  /** The statements that have the same effect in plain SQLite. There may be none, or several. */
  readonly texts: readonly string[];
  readonly before: ScriptState;
  readonly after: ScriptState;
}

/** SQLite creates sqlite_sequence with the first such table. No statement may do that directly. */
export const createCounters = [
  'CREATE TABLE "stockade counters"(id INTEGER PRIMARY KEY AUTOINCREMENT)',
  'DROP TABLE "stockade counters"',
];

/**
 * Interprets a script as it streams. If a lasting deferral is open at the end, one more statement
 * with an empty `source` ends it.
 *
 * @throws CodedError `bad_request` or `statement_refused`, with the line
 */
export function* interpretScript(
  script: Iterable<ScriptStatement>,
  context: ScriptContext,
): Generator<InterpretedStatement> {
  const interpreter = new Interpreter(context);
  let line = 1;
  for (const statement of script) {
    line = statement.line;
    yield interpreter.interpret(statement);
  }
  const { levels, isWrapped } = interpreter.state;
  if (levels.length > 0) throw scriptError(line, 'the text ends inside a transaction');
  if (!isWrapped) return;
  const source = { text: '', line, terminated: true };
  yield { ...interpreter.interpret({ ...source, text: deferralOff }), source };
}

/** The statements that bring a new connection into a state. */
export const statementsToRestore = (state: ScriptState): readonly string[] => [
  ...(state.foreignKeys === undefined ? [] : [`PRAGMA foreign_keys=${Number(state.foreignKeys)}`]),
  ...Object.values(state.pragmas),
  ...(state.deferral === 'lasting' ? [deferralOn] : []),
  ...state.levels.map(({ text }) => text),
  ...(state.deferral === 'transaction' ? [deferralOn] : []),
];

const deferralOn = 'PRAGMA defer_foreign_keys=ON';
const deferralOff = 'PRAGMA defer_foreign_keys=OFF';

/** Within the transaction of a lasting deferral, the script's own transaction is this savepoint. */
const innerSavepoint = '"stockade transaction"';

const readVerb = /^(?:SELECT|VALUES|PRAGMA)$/;

const lateDeferralReason =
  'PRAGMA defer_foreign_keys was turned on before this transaction; turn it off after the transaction';

class Interpreter {
  state: ScriptState;
  readonly #isDump: boolean;
  #texts: string[] = [];
  #hasCounters = false;
  /** The line of a `foreign_keys` that SQLite ignores, although it asks for a change. */
  #ignoredKeysLine: number | undefined;
  /**
   * SQLite's own deferral may still be on. A script that runs as one write is inside the writer's
   * transaction, so the script's COMMIT does not turn the pragma off.
   */
  #mayStillDefer = false;

  constructor({ isDump, foreignKeys }: ScriptContext) {
    this.#isDump = isDump;
    this.state = { foreignKeys, pragmas: {}, levels: [], deferral: 'off', isWrapped: false };
  }

  interpret(source: ScriptStatement): InterpretedStatement {
    const before = this.state;
    this.#texts = [];
    const action = this.#follow(source);
    return { source, action, texts: this.#texts, before, after: this.state };
  }

  #follow(source: ScriptStatement): InterpretedStatement['action'] {
    const { text, line } = source;
    const action = classifyStatement(text);
    const verb = action.kind === 'other' ? action.verb : action.kind.toUpperCase();
    if (action.kind === 'skip' || (action.kind === 'clear-counters' && this.#isDump))
      return { kind: 'skip' };
    if (/^(?:BEGIN|COMMIT|ROLLBACK|SAVEPOINT|RELEASE)$/.test(verb)) {
      this.#control(source);
      return { kind: 'control' };
    }
    const pragma = verb === 'PRAGMA' ? parseUserText(text).statements[0]?.pragma : undefined;
    if (pragma?.treatment === 'request') {
      this.#setPragma(source, pragma);
      return { kind: 'control' };
    }
    // Other pragmas only report, or are left to the server.
    if (pragma !== undefined && pragma.treatment !== 'replicated') return { kind: 'skip' };
    if (action.kind === 'other' && pragma === undefined) requireLoadable(source, verb);
    if (verb === 'VACUUM' && this.state.levels.length > 0)
      throw scriptError(line, 'cannot VACUUM from within a transaction');
    if (!readVerb.test(verb)) this.#prepareWrite(line);
    if (action.kind === 'set-counter' && !this.#hasCounters) this.#texts.push(...createCounters);
    this.#hasCounters ||=
      action.kind === 'set-counter' ||
      (action.kind === 'create-table' && /\bAUTOINCREMENT\b/i.test(text));
    this.#texts.push(...(action.kind === 'set-counter' ? action.texts : [text]));
    return action;
  }

  /**
   * Call it before a statement that writes. A pragma that cannot take effect is refused only here,
   * because it is harmless unless a write follows.
   */
  #prepareWrite(line: number): void {
    if (this.#ignoredKeysLine !== undefined)
      throw scriptError(this.#ignoredKeysLine, ignoredKeysReason, 'statement_refused');
    if (this.state.isWrapped && this.state.deferral !== 'lasting')
      throw scriptError(line, lateDeferralReason, 'statement_refused');
    if (this.state.levels.length === 0) this.#prepareTransaction();
  }

  #prepareTransaction(): void {
    const { deferral, isWrapped } = this.state;
    if (isWrapped) return;
    if (deferral === 'lasting') {
      this.#texts.push('BEGIN', deferralOn);
      this.#change({ isWrapped: true });
    } else if (this.#mayStillDefer) this.#texts.push(deferralOff);
    this.#mayStillDefer = deferral === 'lasting';
  }

  #unwrap(): void {
    if (this.state.isWrapped) this.#texts.push('COMMIT');
    this.#change({ isWrapped: false });
  }

  #setPragma({ text, line }: ScriptStatement, { name, argument = '' }: Pragma): void {
    const { levels, foreignKeys, pragmas } = this.state;
    const isOn = isPragmaOn(argument);
    if (name === 'defer_foreign_keys') this.#defer(isOn);
    else if (name !== 'foreign_keys') {
      this.#texts.push(text);
      this.#change({ pragmas: { ...pragmas, [name]: text } });
    } else {
      const isChange = isOn !== foreignKeys;
      this.#ignoredKeysLine = isChange && levels.length > 0 ? line : undefined;
      if (levels.length > 0) return;
      if (isChange) this.#unwrap();
      this.#texts.push(text);
      this.#change({ foreignKeys: isOn });
    }
  }

  #defer(isOn: boolean): void {
    const { levels, isWrapped } = this.state;
    if (levels.length > 0 && !isWrapped) {
      this.#texts.push(isOn ? deferralOn : deferralOff);
      this.#mayStillDefer = isOn;
      this.#change({ deferral: isOn ? 'transaction' : 'off' });
    } else if (!isOn) {
      // Running `defer_foreign_keys=OFF` would make SQLite forget the violations so far. Committing
      // the interpreter's transaction checks them instead.
      if (levels.length === 0) this.#unwrap();
      this.#change({ deferral: 'off' });
    } else if (levels.length === 0) this.#change({ deferral: 'lasting' });
  }

  #control({ text, line }: ScriptStatement): void {
    if (!controlPattern.test(leadingKeywords(text, 6)))
      throw scriptError(line, 'syntax error; is a semicolon missing?');
    const { verb, name } = controlFrom(text);
    const levels = [...this.state.levels];
    const error = followControl(levels, { verb, name, text });
    if (error !== undefined) throw scriptError(line, error);
    if (this.state.levels.length === 0) this.#openTransaction();
    this.#change({ levels });
    if (levels.length === 0) this.#closeTransaction(verb === 'ROLLBACK' ? 'ROLLBACK' : 'COMMIT');
    else if (name !== undefined) this.#texts.push(text);
  }

  #openTransaction(): void {
    this.#prepareTransaction();
    this.#texts.push(this.state.isWrapped ? `SAVEPOINT ${innerSavepoint}` : 'BEGIN');
  }

  #closeTransaction(verb: 'COMMIT' | 'ROLLBACK'): void {
    const { isWrapped, deferral } = this.state;
    if (!isWrapped) this.#texts.push(verb);
    else {
      if (verb === 'ROLLBACK') this.#texts.push(`ROLLBACK TO ${innerSavepoint}`);
      this.#texts.push(`RELEASE ${innerSavepoint}`);
    }
    if (deferral === 'lasting') return;
    this.#unwrap();
    this.#change({ deferral: 'off' });
  }

  #change(change: Partial<ScriptState>): void {
    this.state = { ...this.state, ...change };
  }
}

/**
 * Matches `leadingKeywords` of valid transaction control. There, a quoted name is an empty word.
 */
const controlPattern =
  /^(?:(?:BEGIN(?: DEFERRED| IMMEDIATE| EXCLUSIVE)?|COMMIT|END|ROLLBACK)(?: TRANSACTION(?: (?!TO$)\S*)?)?|(?:SAVEPOINT|(?:RELEASE|ROLLBACK(?: TRANSACTION)? TO)(?: SAVEPOINT)?) \S*)$/;

const loadableVerb =
  /^(?:INSERT|REPLACE|UPDATE|DELETE|SELECT|VALUES|WITH|CREATE|ALTER|DROP|ANALYZE|REINDEX)$/;

const requireLoadable = ({ text, line }: ScriptStatement, verb: string): void => {
  if (loadableVerb.test(verb)) return;
  const tokens = leadingTokens(text, 3);
  if (verb === 'VACUUM' && tokens.length <= 2 && keywordOf(text, tokens[1]) !== 'INTO') return;
  const start = text.slice(0, Math.min(40, tokens[verb === 'PRAGMA' ? 1 : 0]?.end ?? 0));
  throw scriptError(line, `a load cannot run this statement: ${start}`, 'statement_refused');
};
