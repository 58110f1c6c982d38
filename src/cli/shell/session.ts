// One session of the shell without its terminal: takes lines, runs statements and commands, writes
// texts. The same for a person who types and for a file that is piped in.
import type { ApiClient } from '#cli/client/api-client.ts';
import { CodedError } from '#errors.ts';
import { type Mode, rowsText, safeText } from './render.ts';
import { resultsFrom, type StatementResult } from './results.ts';
import { createsTemporary, isReliedOn, looksBack } from './script.ts';
import { isComplete, splitSql } from './split-sql.ts';

/** What a session can be told to do otherwise. */
export interface SessionState {
  mode: Mode;
  level: Level;
  timer: boolean;
  changes: boolean;
  /** Nothing is run behind an error, of a script or of what was pasted with it. */
  bail: boolean;
  /** Where data goes while `.output` names a file. */
  output: ((text: string) => Promise<void>) | undefined;
}

/** One of the shell's own commands at work. @throws CodedError */
export type RunCommand = (
  name: string,
  session: Session,
  words: readonly string[],
) => Promise<void>;

/** What a session works with. */
export interface SessionOptions {
  readonly runCommand: RunCommand;
  readonly client: ApiClient;
  /** The route that this user may send statements to. */
  readonly dataPath: DataPath;
  readonly mode: Mode;
  readonly level: Level;
  /** Data. */
  readonly write: (text: string) => void;
  /** Everything that is no data. */
  readonly say: (text: string) => void;
  readonly nowMs: () => number;
}

/** A statement may be as long as the server takes. */
const pendingCharactersMax = 1024 * 1024;

/** Why nothing is run: an error, or one without which what follows would do harm. */
type Hold = 'error' | 'relied-on';

const heldAdvice: Readonly<Record<Hold, string>> = {
  error: 'nothing more is run behind that error\n  With .bail off a script goes on, as in sqlite3',
  'relied-on':
    'this may count on what has failed, so nothing more is run (at a terminal: until Ctrl-C)\n  A script that needs one connection (BEGIN, PRAGMA foreign_keys=OFF, last_insert_rowid) is run by: .restore FILE',
};

const noneBefore =
  'last_insert_rowid() and changes() know nothing of the statement before: each is a request of its own\n  RETURNING shows what a write has done';

/** They change nothing. */
const whileHeld = new Set(['.exit', '.quit', '.help']);

/** See the head of this file. */
export class Session {
  readonly client: ApiClient;
  readonly state: SessionState;
  readonly #options: SessionOptions;
  #pending = '';
  /** Something failed; programs hear of it by the exit code. */
  failures = 0;
  /** `.exit` was said. */
  over = false;
  /** Something was left out because of an error: a script ends. */
  hasStopped = false;
  #hold: Hold | undefined;

  constructor(options: SessionOptions) {
    this.#options = options;
    this.client = options.client;
    this.state = {
      mode: options.mode,
      level: options.level,
      timer: false,
      changes: true,
      bail: true,
      output: undefined,
    };
  }

  /** Whether a statement is begun and not ended. */
  get pending(): boolean {
    return this.#pending.trim() !== '';
  }

  /** Forgets what is begun. */
  abandon(): void {
    this.#hold = undefined;
    this.hasStopped = false;
    this.#pending = '';
  }

  /** All that a person has typed or pasted is through: they have seen its errors. */
  caughtUp(): void {
    if (this.#hold === 'error' && !this.pending) this.abandon();
  }

  /** Takes a line; resolves when all that it ended is done. */
  async line(line: string): Promise<void> {
    if (!this.pending && line.trimStart().startsWith('.')) {
      await this.#guarded(() => this.#command(line.trim()));
      return;
    }
    this.#pending += `${line}\n`;
    if (this.#pending.length > pendingCharactersMax) {
      this.#pending = '';
      // Its rest would be taken for statements.
      this.#hold = 'relied-on';
      this.#fail('a statement is longer than 1 MiB; it was dropped');
    } else if (isComplete(this.#pending)) await this.finish();
  }

  /** Runs what is begun as if it were ended. */
  async finish(): Promise<void> {
    const text = this.#pending;
    this.#pending = '';
    const statements = splitSql(text).map((statement) => statement.text);
    for (const statement of statements) {
      if (this.#isHeld()) return;
      await this.#attempt(statement);
    }
  }

  /** Data: to the file of `.output`, else to standard output. */
  async write(text: string): Promise<void> {
    if (this.state.output === undefined) this.#options.write(text);
    else await this.state.output(text);
  }

  /** Words beside the data. */
  say(text: string): void {
    this.#options.say(text);
  }

  /** Results of a request to one of the `/db/` routes. */
  async run(statements: readonly string[]): Promise<readonly StatementResult[]> {
    const path = `${this.#options.dataPath}?level=${this.state.level}`;
    return resultsFrom(await this.client.ask({ path, body: JSON.stringify(statements) }));
  }

  async #attempt(statement: string): Promise<void> {
    if (createsTemporary(statement)) {
      this.#fail(
        'temporary objects end with their request, and each statement here is one\n  Use an ordinary table',
      );
      return;
    }
    if (looksBack(statement)) {
      this.#fail(noneBefore);
      if (!/^SELECT\b/i.test(statement)) this.#hold = 'relied-on';
      return;
    }
    const { failures } = this;
    await this.#guarded(() => this.#statement(statement));
    if (this.failures > failures && isReliedOn(statement)) this.#hold = 'relied-on';
  }

  /** Whether what comes now is left out. */
  #isHeld(): boolean {
    if (this.#hold === undefined) return false;
    this.#fail(heldAdvice[this.#hold]);
    this.hasStopped = true;
    return true;
  }

  async #statement(statement: string): Promise<void> {
    const begunMs = this.#options.nowMs();
    for (const result of await this.run([statement])) await this.#show(result);
    if (this.state.timer) {
      this.say(`${((this.#options.nowMs() - begunMs) / 1000).toFixed(3)} s\n`);
    }
  }

  async #show(result: StatementResult): Promise<void> {
    switch (result.kind) {
      case 'failed':
        this.#fail(result.message);
        return;
      case 'changed':
        if (this.state.changes)
          this.say(`${result.rows} ${result.rows === '1' ? 'row' : 'rows'} changed\n`);
        return;
      case 'nothing':
        return;
      case 'rows':
        await this.write(rowsText(result, this.state.mode));
    }
  }

  async #command(line: string): Promise<void> {
    const [name = '', ...words] = wordsOf(line);
    if (whileHeld.has(name) || !this.#isHeld()) await this.#options.runCommand(name, this, words);
  }

  async #guarded(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      const { hint } = error.details;
      this.#fail(hint === undefined ? error.message : `${error.message}\n  ${hint}`);
    }
  }

  #fail(message: string): void {
    this.failures += 1;
    if (this.state.bail) this.#hold ??= 'error';
    const lines = message.split('\n').map(safeText);
    this.say(`Error: ${lines.join('\n')}\n`);
  }
}

/** Words of a command; one in quotes may hold blanks. */
const wordsOf = (line: string): readonly string[] =>
  [...line.matchAll(/"([^"]*)"|'([^']*)'|(\S+)/g)].map(
    (match) => match[1] ?? match[2] ?? match[3] ?? '',
  );

// How fresh a read must be, by the names of the API.

/** Read levels of the API. */
export const levels = ['none', 'weak', 'linearizable', 'strong', 'auto'] as const;
/** One of them. */
export type Level = (typeof levels)[number];

// Which route runs what is typed: the one that the user may use.

/** A route for statements. */
export type DataPath = '/db/request' | '/db/query' | '/db/execute';

/**
 * The route for a user with these permissions. Who may neither read nor write gets the one for
 * both: its refusal names what is missing.
 */
export const dataPathFor = (permissions: readonly string[]): DataPath => {
  const may = (name: string): boolean => permissions.includes(name) || permissions.includes('all');
  if (may('query') === may('execute')) return '/db/request';
  return may('query') ? '/db/query' : '/db/execute';
};
