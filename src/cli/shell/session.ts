// A shell session: collects input lines, runs statements and dot commands, and prints results. It
// is independent of the terminal and also runs piped scripts.

import { hintOf, noLeaderHint } from '#base/command-line/hints.ts';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import { writeContent } from '#base/io/file-streams.ts';
import { statementBytesMax } from '#base/limits.ts';
import type { ApiClient } from '#cli/client/api-client.ts';
import { outlineOf, splitScript } from '#db/sql/split-sql.ts';
import {
  type ReportedLimits,
  type ShellConnection,
  type ShellLevel,
  transactionLost,
} from './connection.ts';
import { hasUnenforcedKeys, unenforcedKeysMessage } from './foreign-keys.ts';
import type { Format } from './format.ts';
import { formatDelimited, isDelimited } from './render-delimited.ts';
import type { RowsResult, ShellResult } from './results.ts';
import {
  beginsTransaction,
  createsTemporary,
  disablesForeignKeys,
  isReadStatement,
  readInputFile,
  readScriptLines,
  splitArguments,
  temporaryNameOf,
  usesPreviousStatement,
} from './script.ts';

/** Runs a dot command. @throws CodedError */
export type RunDotCommand = (
  session: ShellSession,
  name: string,
  args: readonly string[],
) => Promise<void>;

export interface ShellSessionOptions {
  readonly runDotCommand: RunDotCommand;
  readonly client: ApiClient;
  readonly connection: ShellConnection;
  /** A person types the input. */
  readonly isInteractive: boolean;
  readonly format: Format;
  readonly level: ShellLevel;
}

/** How deeply `.read` can nest, as in sqlite3. A script that reads itself would never end. */
const readDepthMax = 25;

/** Why execution is suspended: `.bail`, Ctrl-C, or a failed statement that later ones depend on. */
type SuspendReason = 'error' | 'interrupt' | 'prerequisite';

const suspendMessages: Readonly<Record<SuspendReason, string>> = {
  error: 'nothing more is run after that error\n  With .bail off a script continues, as in sqlite3',
  interrupt: 'nothing more is run after Ctrl-C',
  prerequisite:
    'this may depend on the failed statement, so nothing more is run (at a terminal: until Ctrl-C)\n  A user with the permission load can run the script with: .restore FILE',
};

const noPreviousStatementMessage =
  'last_insert_rowid() and changes() cannot see the previous statement: each is a separate request\n  That needs the permission query';

const temporaryMessage =
  'temporary objects are limited to tables and views inside a transaction\n  Run BEGIN first, or use an ordinary object';

const dumpMessage = '\n  Load a dump or another large script with: .restore FILE';

/** How a dump begins, and how sqlite3 dumps a virtual table. */
const dumpPattern = /^PRAGMA (?:foreign_keys=OFF|writable_schema=ON)$/;

/** Harmless commands, allowed while execution is suspended. */
const allowedWhileSuspended = /^\.(?:exit|q|qu|qui|quit|help)$/;

/**
 * Takes input through `addLine` or `runScript`. An error of a statement or dot command is not
 * thrown: it is printed, and counted in `failures`.
 */
export class ShellSession {
  readonly client: ApiClient;
  readonly connection: ShellConnection;
  readonly format: Format;
  /** What dot commands switch. `bail` skips the rest of a script or a paste after an error. */
  readonly state: { level: ShellLevel } & Record<'timer' | 'changes' | 'bail' | 'echo', boolean>;
  readonly #options: ShellSessionOptions;
  /** The lines that have not run yet. */
  #text = '';
  /**
   * Stands in for `#text` when deciding whether its last statement is complete: the result of
   * `outlineOf`, plus the lines added since. Scanning all of `#text` for each line would take time
   * quadratic in the length of a statement.
   */
  #outline = '';
  /** Set by `.output` and `.once`. `file` can also be `stderr` or `off`. Undefined is stdout. */
  #output: { readonly file: string; readonly scope: 'output' | 'once' } | undefined;
  #readDepth = 0;
  /** The input looks like a dump, or its transaction timed out. The next error has a hint. */
  #shouldSuggestRestore = false;
  #hasNotedKeys = false;
  /** The number of errors, which determines the exit code of a script. */
  failures = 0;
  /**
   * A request to stop, as by `.exit`. `input` ends the current script or terminal, so a script that
   * has `.read` this one continues. `shell` ends them all.
   */
  ending: 'input' | 'shell' | undefined;
  /** Input was skipped because of an error, so a script should end. */
  #hasSkippedInput = false;
  #suspendReason: SuspendReason | undefined;
  /** How often Ctrl-C was pressed. A long command stops when this changes. */
  interrupts = 0;
  /** Cancels the running statement, if that is a read outside a transaction. */
  #runningRead: AbortController | undefined;

  constructor(options: ShellSessionOptions) {
    this.#options = options;
    this.client = options.client;
    this.connection = options.connection;
    this.format = options.format;
    // Row counts would be noise in a script.
    const changes = options.isInteractive;
    this.state = { level: options.level, timer: false, changes, bail: true, echo: false };
  }

  /** Whether an incomplete statement is buffered. */
  get hasIncompleteStatement(): boolean {
    this.#outline = outlineOf(this.#outline);
    return this.#outline !== '';
  }

  /** Discards buffered input and resumes execution. */
  reset(): void {
    this.#suspendReason = undefined;
    this.#hasSkippedInput = false;
    this.#takeText();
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
    if (this.#suspendReason === 'error' && !this.hasIncompleteStatement) this.reset();
  }

  /** Adds a line and runs the statements that it completes. */
  async addLine(line: string): Promise<void> {
    // These work without a dot, as in psql and mysql. No statement begins with one of them.
    const word = /^\s*(help|exit|quit)\s*(?:;\s*)?$/i.exec(line)?.[1];
    if (word !== undefined && !this.hasIncompleteStatement)
      return this.addLine(`.${word.toLowerCase()}`);
    const isComment = /^\s*#/.test(line);
    const isDotCommand = /^\s*\./.test(line);
    // Inside a statement, such a line is SQL: it could be part of a string, or the number .5.
    if ((isComment || isDotCommand) && !this.hasIncompleteStatement) {
      await this.finish();
      if (isComment) return this.#echo(`${line}\n`);
      return this.#runInput(`${line}\n`, () => this.#runDotCommand(line.trim()));
    }
    this.#text += `${line}\n`;
    this.#outline += `${line}\n`;
    if (this.#text.length > statementBytesMax) {
      this.#takeText();
      // The remainder would otherwise be parsed as new statements.
      this.#suspendReason = 'prerequisite';
      this.#fail(`a statement is longer than ${statementBytesMax} bytes; it was dropped`);
      return;
    }
    // The end of a comment counts too, because the comment may have begun after the semicolon.
    const mayEndStatement = line.includes(';') || line.includes('*/');
    if (mayEndStatement && !this.hasIncompleteStatement) await this.finish();
  }

  /** Runs the buffered input, even without a final semicolon. */
  async finish(): Promise<void> {
    const text = this.#takeText();
    const statements = splitScript(text);
    if (statements.length === 0) return this.#echo(text.trim() === '' ? '' : text);
    await this.#runInput(text, async () => {
      for (const statement of statements) {
        if (this.#refuseIfSuspended()) return;
        await this.#checkAndRun(statement.text);
      }
    });
  }

  /** Runs a script. The last semicolon is optional. @throws CodedError if it is unreadable */
  async runScript(chunks: AsyncIterable<Buffer>): Promise<void> {
    for await (const line of readScriptLines(chunks)) {
      await this.addLine(line);
      if (this.ending !== undefined || this.#hasSkippedInput) return;
    }
    await this.finish();
  }

  /** Runs the script in a file. @throws CodedError */
  async read(file: string): Promise<void> {
    if (this.#readDepth >= readDepthMax)
      throw new CodedError('usage', '.read is nested too deeply');
    this.#readDepth += 1;
    try {
      await this.runScript(readInputFile(file));
    } finally {
      this.#readDepth -= 1;
      this.#takeText();
      if (this.ending === 'input') this.ending = undefined;
    }
  }

  /**
   * Empties a file and sends results there: all from now on, or with `once` those of the next
   * input. The names `stdout`, `stderr` and `off` are not files.
   * @throws CodedError `usage` if the file cannot be written. Results then go to stdout.
   */
  async redirect(file: string, scope: 'output' | 'once'): Promise<void> {
    this.#output = file === 'stdout' ? undefined : { file, scope };
    await this.write('', 'w').catch((error: unknown) => {
      this.#output = undefined;
      throw error;
    });
  }

  /** Writes results to the current output. @throws CodedError `usage` */
  async write(text: string | Buffer, flag: 'a' | 'w' = 'a'): Promise<void> {
    const file = this.#output?.file;
    if (file === undefined || file === 'stderr') {
      // The standard streams escape control characters in strings, which would alter exported data.
      // Bytes reach a pipe unchanged.
      process[file ?? 'stdout'].write(Buffer.from(text));
    } else if (file !== 'off') {
      await writeContent(file, text, flag).catch((error: unknown) => {
        throw new CodedError('usage', `${file} cannot be written: ${messageOf(error)}`);
      });
    }
  }

  /** Runs one statement without printing its result. @throws CodedError */
  run(statement: string): Promise<ShellResult> {
    return this.connection.run(statement, { level: this.state.level });
  }

  /** The rows of a query of the shell's own. Undefined if the user may not run it. */
  async rowsOf(query: string): Promise<RowsResult['rows'] | undefined> {
    if (!this.connection.keepsState) return undefined;
    // At a weaker level, a table that was just created or filled could look empty.
    const result = await this.connection.run(query, { level: 'weak' });
    return result.kind === 'rows' ? result.rows : undefined;
  }

  /** Says, once, that the schema has foreign keys which this connection does not enforce. */
  async noteUnenforcedKeys(): Promise<void> {
    // The check sends queries. If one failed inside a transaction, the user could lose that
    // transaction to a statement that they did not enter.
    if (this.#hasNotedKeys || this.connection.transaction !== 'none') return;
    if (!(await hasUnenforcedKeys(this.connection))) return;
    this.#hasNotedKeys = true;
    inform(unenforcedKeysMessage);
  }

  /** Rolls back an open transaction, as sqlite3 does when it exits. */
  async close(): Promise<void> {
    if (this.connection.transaction !== 'open') return;
    await this.run('ROLLBACK');
    inform('the open transaction was rolled back');
  }

  #takeText(): string {
    const text = this.#text;
    this.#text = '';
    this.#outline = '';
    return text;
  }

  async #echo(text: string): Promise<void> {
    if (this.state.echo) await this.#reportErrors(() => this.write(text.replaceAll('\r\n', '\n')));
  }

  /** Runs a dot command, or the statements that one line has completed. */
  async #runInput(text: string, work: () => Promise<void>): Promise<void> {
    const outputBefore = this.#output;
    await this.#echo(text);
    await this.#reportErrors(work);
    // If this input was itself `.once`, the output that it has set must last for the next one.
    const hasUsedOnce = outputBefore?.scope === 'once' && this.#output === outputBefore;
    if (hasUsedOnce) this.#output = undefined;
  }

  async #checkAndRun(statement: string): Promise<void> {
    const { connection, failures: failuresBefore } = this;
    // Unlike in sqlite3, a TEMP object disappears with its transaction. COMMIT fails while a TEMP
    // table or view remains, so those are safe in a transaction. Any other would vanish unnoticed.
    const isCheckedAtCommit =
      connection.transaction !== 'none' && temporaryNameOf(statement) !== undefined;
    if (createsTemporary(statement) && !isCheckedAtCommit) return this.#fail(temporaryMessage);
    if (!connection.keepsState && usesPreviousStatement(statement)) {
      this.#fail(noPreviousStatementMessage);
      // Later statements may rely on the write that was refused, so stop even with `.bail off`.
      if (!/^SELECT\b/i.test(statement)) this.#suspendReason = 'prerequisite';
      return;
    }
    this.#shouldSuggestRestore ||= !this.#options.isInteractive && dumpPattern.test(statement);
    await this.#reportErrors(() => this.#runStatement(statement));
    if (this.failures === failuresBefore) return;
    // An open transaction can still be rolled back, and a lost one refuses statements by itself.
    if (connection.transaction !== 'none') return;
    if (beginsTransaction(statement) || disablesForeignKeys(statement))
      this.#suspendReason = 'prerequisite';
  }

  /** Whether the next input must be skipped. Reports the reason if so. */
  #refuseIfSuspended(): boolean {
    if (this.#suspendReason === undefined) return false;
    this.#fail(suspendMessages[this.#suspendReason]);
    this.#hasSkippedInput = true;
    return true;
  }

  async #runStatement(statement: string): Promise<void> {
    const startMs = performance.now();
    const { isInteractive } = this.#options;
    const wasInTransaction = this.connection.transaction !== 'none';
    // Cancelling drops the response. That would lose a transaction, or the outcome of a write.
    const isCancellable = isInteractive && !wasInTransaction && isReadStatement(statement);
    const result = await (isCancellable ? this.#runCancellable(statement) : this.run(statement));
    await this.#printResult(result);
    const { transaction, limits } = this.connection;
    const hasBegunTransaction = !wasInTransaction && transaction === 'open';
    if (isInteractive && hasBegunTransaction) inform(describeLimits(limits));
    if (this.state.timer) inform(`${((performance.now() - startMs) / 1000).toFixed(3)} s`);
    // The schema may have got its first foreign key. In a transaction, the check waits for COMMIT.
    if (isInteractive && /\bREFERENCES\b|^COMMIT\b/i.test(statement))
      await this.noteUnenforcedKeys();
  }

  async #printResult(result: ShellResult): Promise<void> {
    if (result.kind === 'rows') {
      // The other modes load the Unicode tables of string-width, which a script need not wait for.
      const formatRows = isDelimited(this.format.mode)
        ? formatDelimited
        : (await import('./render.ts')).formatRows;
      await this.write(formatRows(result, this.format));
    } else if (result.kind === 'failed') {
      this.#shouldSuggestRestore ||= result.code === 'TRANSACTION_TIMEOUT';
      // A load would violate the constraint too.
      if (result.code?.startsWith('SQLITE_CONSTRAINT')) this.#shouldSuggestRestore = false;
      const hint = result.code === 'NO_LEADER' ? `\n  ${noLeaderHint}` : '';
      this.#fail(result.message + hint);
    } else if (this.state.changes && result.changes > 0) {
      inform(`${result.changes} ${result.changes === 1 ? 'row' : 'rows'} changed`);
    }
  }

  async #runCancellable(statement: string): Promise<ShellResult> {
    this.#runningRead = new AbortController();
    const { signal } = this.#runningRead;
    try {
      return await this.connection.run(statement, { level: this.state.level, signal });
    } catch (error) {
      if (signal.aborted) return { kind: 'failed', message: 'interrupted' };
      throw error;
    } finally {
      this.#runningRead = undefined;
    }
  }

  async #runDotCommand(line: string): Promise<void> {
    const [name = '', ...args] = splitArguments(line);
    if (!allowedWhileSuspended.test(name)) {
      if (this.#refuseIfSuspended()) return;
      if (this.connection.transaction === 'lost') throw transactionLost();
    }
    await this.#options.runDotCommand(this, name, args);
  }

  async #reportErrors(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      const hint = hintOf(error);
      this.#fail(hint === undefined ? error.message : `${error.message}\n  ${hint}`);
    }
  }

  #fail(message: string): void {
    this.failures += 1;
    if (this.state.bail) this.#suspendReason ??= 'error';
    inform(`Error: ${message}${this.#shouldSuggestRestore ? dumpMessage : ''}`);
    this.#shouldSuggestRestore = false;
  }
}

const describeLimits = (limits: ReportedLimits): string => {
  const { idle_ms: idleMs = 0, total_ms: totalMs = 0, block_ms: blockMs } = limits;
  const times = `idle for ${idleMs / 1000} s or open for ${totalMs / 1000} s`;
  return blockMs === undefined
    ? `This transaction only reads. It ends when it has been ${times}.`
    : `All other writes wait for this transaction. It is rolled back when it has kept them\nwaiting for ${blockMs / 1000} s, or has been ${times}.`;
};
