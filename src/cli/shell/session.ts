// A shell session: collects input lines, runs statements and dot commands, and prints results. It
// is independent of the terminal and also runs piped scripts.
import type { ApiClient } from '#cli/client/api-client.ts';
import { CodedError } from '#errors.ts';
import { isComplete, splitSql } from '#sql/split-sql.ts';
import {
  type Connection,
  type Level,
  type RunOptions,
  type TransactionLimits,
  transactionLost,
} from './connection.ts';
import { escapeForTerminal, formatRows, type Mode } from './render.ts';
import type { StatementResult } from './results.ts';
import {
  beginsTransaction,
  createsTemporary,
  disablesForeignKeys,
  isRead,
  temporaryNameOf,
  usesPreviousStatement,
} from './script.ts';

/** The settings that dot commands change. */
export interface SessionState {
  mode: Mode;
  level: Level;
  timer: boolean;
  changes: boolean;
  /** Skip the rest of a script or of pasted input after an error. */
  bail: boolean;
  /** The destination of results while `.output` is active. */
  output: ((text: string) => Promise<void>) | undefined;
}

/**
 * Runs a dot command.
 *
 * @throws CodedError
 */
export type RunCommand = (name: string, session: Session, args: readonly string[]) => Promise<void>;

export interface SessionOptions {
  readonly runCommand: RunCommand;
  readonly client: ApiClient;
  readonly connection: Connection;
  /** A person types the input. */
  readonly isInteractive: boolean;
  readonly mode: Mode;
  readonly level: Level;
  /** Prints results. */
  readonly write: (text: string) => void;
  /** Prints messages and errors. */
  readonly printMessage: (text: string) => void;
  readonly nowMs: () => number;
}

/** Matches the server's limit on statement length. */
const pendingCharactersMax = 1024 * 1024;

/** Why execution is suspended: `.bail`, Ctrl-C, or a failed statement that later ones depend on. */
type SuspendReason = 'error' | 'interrupt' | 'prerequisite';

const suspendMessages: Readonly<Record<SuspendReason, string>> = {
  error: 'nothing more is run after that error\n  With .bail off a script continues, as in sqlite3',
  interrupt: 'nothing more is run after Ctrl-C',
  prerequisite:
    'this may depend on the failed statement, so nothing more is run (at a terminal: until Ctrl-C)\n  A user with the permission load can run the script with: .restore FILE',
};

const noPreviousStatementMessage =
  'last_insert_rowid() and changes() cannot see the previous statement: each is a separate request\n  That needs the permission query, and a server newer than 1.0';

const temporaryMessage =
  'temporary objects are limited to tables and views inside a transaction\n  Run BEGIN first, or use an ordinary object';

/** Harmless commands, allowed while execution is suspended. */
const allowedWhileSuspended = new Set(['.exit', '.quit', '.help']);

export class Session {
  readonly client: ApiClient;
  readonly connection: Connection;
  readonly state: SessionState;
  readonly #options: SessionOptions;
  #pending = '';
  /** The number of errors, which determines the exit code of a script. */
  failures = 0;
  /** Set by `.exit`. */
  exited = false;
  /** Input was skipped because of an error, so a script should end. */
  hasStopped = false;
  #suspendReason: SuspendReason | undefined;
  /** How often Ctrl-C was pressed. A long command stops when this changes. */
  interrupts = 0;
  /** Cancels the running statement, if that is a read outside a transaction. */
  #runningRead: AbortController | undefined;

  constructor(options: SessionOptions) {
    this.#options = options;
    this.client = options.client;
    this.connection = options.connection;
    this.state = {
      mode: options.mode,
      level: options.level,
      timer: false,
      // Row counts would be noise in a script.
      changes: options.isInteractive,
      bail: true,
      output: undefined,
    };
  }

  /** Whether an incomplete statement is buffered. */
  get pending(): boolean {
    return this.#pending.trim() !== '';
  }

  /** Discards buffered input and resumes execution. */
  reset(): void {
    this.#suspendReason = undefined;
    this.hasStopped = false;
    this.#pending = '';
  }

  /** Skips further input until `reset`. False if the running command could not be cancelled. */
  interrupt(): boolean {
    this.interrupts += 1;
    this.#suspendReason = 'interrupt';
    this.#runningRead?.abort();
    return this.#runningRead !== undefined;
  }

  /** Called when all interactive input has been processed, so the user has seen any errors. */
  onInputDrained(): void {
    if (this.#suspendReason === 'error' && !this.pending) this.reset();
  }

  /** Adds a line and runs the statements that it completes. */
  async addLine(line: string): Promise<void> {
    if (!this.pending && line.trimStart().startsWith('.')) {
      await this.#reportErrors(() => this.#runDotCommand(line.trim()));
      return;
    }
    this.#pending += `${line}\n`;
    if (this.#pending.length > pendingCharactersMax) {
      this.#pending = '';
      // The remainder would otherwise be parsed as new statements.
      this.#suspendReason = 'prerequisite';
      this.#fail('a statement is longer than 1 MiB; it was dropped');
    } else if (isComplete(this.#pending)) await this.finish();
  }

  /** Runs the buffered input, even without a final semicolon. */
  async finish(): Promise<void> {
    const text = this.#pending;
    this.#pending = '';
    const statements = splitSql(text).map((statement) => statement.text);
    for (const statement of statements) {
      if (this.#isSuspended()) return;
      await this.#checkAndRun(statement);
    }
  }

  /** Writes results to the `.output` file or to standard output. */
  async write(text: string): Promise<void> {
    if (this.state.output === undefined) this.#options.write(text);
    else await this.state.output(text);
  }

  /** Prints messages and errors. */
  printMessage(text: string): void {
    this.#options.printMessage(text);
  }

  /** Runs one statement without printing its result. @throws CodedError */
  run(statement: string): Promise<StatementResult> {
    return this.connection.run(statement, this.#runOptions);
  }

  /** Rolls back an open transaction, as sqlite3 does when it exits. */
  async close(): Promise<void> {
    if (this.connection.transaction !== 'open') return;
    await this.run('ROLLBACK');
    this.printMessage('the open transaction was rolled back\n');
  }

  /** JSON has booleans and times as in the HTTP API. */
  get #runOptions(): RunOptions {
    return { level: this.state.level, rawValues: this.state.mode !== 'json' };
  }

  async #checkAndRun(statement: string): Promise<void> {
    const { connection, failures } = this;
    // COMMIT checks for tables and views, but a trigger would disappear unnoticed.
    const isChecked = connection.transaction !== 'none' && temporaryNameOf(statement) !== undefined;
    if (createsTemporary(statement) && !isChecked) {
      this.#fail(temporaryMessage);
      return;
    }
    if (!connection.keepsState && usesPreviousStatement(statement)) {
      this.#fail(noPreviousStatementMessage);
      if (!/^SELECT\b/i.test(statement)) this.#suspendReason = 'prerequisite';
      return;
    }
    await this.#reportErrors(() => this.#runStatement(statement));
    // After a lost transaction, the connection itself refuses statements.
    if (this.failures === failures || connection.transaction !== 'none') return;
    if (beginsTransaction(statement) || disablesForeignKeys(statement))
      this.#suspendReason = 'prerequisite';
  }

  /** Whether the next input must be skipped. Reports the reason if so. */
  #isSuspended(): boolean {
    if (this.#suspendReason === undefined) return false;
    this.#fail(suspendMessages[this.#suspendReason]);
    this.hasStopped = true;
    return true;
  }

  async #runStatement(statement: string): Promise<void> {
    const startMs = this.#options.nowMs();
    const before = this.connection.transaction;
    const isCancellable = this.#options.isInteractive && before === 'none' && isRead(statement);
    await this.#printResult(await (isCancellable ? this.#read(statement) : this.run(statement)));
    const { transaction, limits } = this.connection;
    if (this.#options.isInteractive && before === 'none' && transaction === 'open')
      this.printMessage(describeLimits(limits));
    if (this.state.timer) {
      this.printMessage(`${((this.#options.nowMs() - startMs) / 1000).toFixed(3)} s\n`);
    }
  }

  async #read(statement: string): Promise<StatementResult> {
    this.#runningRead = new AbortController();
    const { signal } = this.#runningRead;
    try {
      return await this.connection.run(statement, { ...this.#runOptions, signal });
    } catch (error) {
      if (signal.aborted) return { kind: 'failed', message: 'interrupted' };
      throw error;
    } finally {
      this.#runningRead = undefined;
    }
  }

  async #printResult(result: StatementResult): Promise<void> {
    switch (result.kind) {
      case 'failed':
        this.#fail(result.message);
        return;
      case 'changed':
        if (this.state.changes)
          this.printMessage(`${result.rows} ${result.rows === '1' ? 'row' : 'rows'} changed\n`);
        return;
      case 'nothing':
        return;
      case 'rows':
        await this.write(formatRows(result, this.state.mode));
    }
  }

  async #runDotCommand(line: string): Promise<void> {
    const [name = '', ...args] = splitArguments(line);
    if (!allowedWhileSuspended.has(name)) {
      if (this.#isSuspended()) return;
      if (this.connection.transaction === 'lost') throw transactionLost();
    }
    await this.#options.runCommand(name, this, args);
  }

  async #reportErrors(work: () => Promise<void>): Promise<void> {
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
    if (this.state.bail) this.#suspendReason ??= 'error';
    const lines = message.split('\n').map(escapeForTerminal);
    this.printMessage(`Error: ${lines.join('\n')}\n`);
  }
}

const describeLimits = (limits: TransactionLimits): string => {
  const { idle_ms: idleMs = 0, total_ms: totalMs = 0, block_ms: blockMs } = limits;
  const times = `idle for ${idleMs / 1000} s or open for ${totalMs / 1000} s`;
  return blockMs === undefined
    ? `This transaction only reads. It ends when it has been ${times}.\n`
    : `All other writes wait for this transaction. It is rolled back when it has kept them\nwaiting for ${blockMs / 1000} s, or has been ${times}.\n`;
};

/** Splits a dot command into arguments. Quoted arguments may contain spaces. */
const splitArguments = (line: string): readonly string[] =>
  [...line.matchAll(/"([^"]*)"|'([^']*)'|(\S+)/g)].map(
    (match) => match[1] ?? match[2] ?? match[3] ?? '',
  );
