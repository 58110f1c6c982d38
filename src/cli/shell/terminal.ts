// The interactive shell: prompt, tab completion and history.

import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface, type Interface } from 'node:readline/promises';
import { unescaped } from '#base/command-line/escaped-output.ts';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { inform } from '#base/command-line/process-io.ts';
import { readTextFile, writePrivateText } from '#base/io/file-streams.ts';
import { escapeForTerminal } from '#base/text/escape.ts';
import type { TransactionState } from './connection.ts';
import { dotCommands, nameOfCommand } from './dot-commands.ts';
import { modes } from './format.ts';
import type { ShellSession } from './session.ts';
import { SingleStatements } from './single-statements.ts';

/** As in psql, `*` marks an open transaction, and `!` one that needs a ROLLBACK. */
const prompts: Readonly<Record<TransactionState, string>> = {
  none: 'stockade> ',
  open: 'stockade*> ',
  lost: 'stockade!> ',
};
const continuationPrompt = '     ...> ';

const stillRunningMessage =
  'Still running. A write takes effect unless `stockade kill` stops it. Ctrl-C again exits the shell.';

/** Runs until Ctrl-D or `.exit`. Ctrl-C discards the current input, and cancels a read. */
export const runTerminal = async (session: ShellSession): Promise<void> => {
  const { origin } = session.client.connection.url;
  inform(`${origin}; a statement ends with a semicolon, .help lists commands, Ctrl-D exits`);
  const historyFile = join(homedir(), '.stockade_history');
  // The file has the oldest line first, and readline the newest. It may be missing or unwritable.
  const saved = await readTextFile(historyFile, fileBytesMax).catch(() => '');
  const savedLines = saved.match(/.+/g) ?? [];
  const completion = new Completion(session);
  const terminal = createInterface({
    input: process.stdin,
    // readline moves the cursor with control sequences, which stdout would otherwise escape.
    output: unescaped(process.stdout),
    terminal: true,
    history: savedLines.slice(-historyLinesMax).reverse(),
    historySize: historyLinesMax,
    removeHistoryDuplicates: true,
    completer: (line: string) => completion.complete(line),
  });
  let history: readonly string[] = [];
  terminal.on('history', (lines: string[]) => {
    // The file has one entry on each line, so an entry with line breaks would come back as several.
    history = lines.filter((line) => !line.includes('\n')).reverse();
  });
  const ending = await new PromptLoop(session, terminal).run();
  if (history.length > 0)
    await writePrivateText(historyFile, `${history.join('\n')}\n`).catch(() => undefined);
  // The request that is still running would keep the process alive. This skips the ROLLBACK of an
  // open transaction, but the server rolls that back when it reaches a time limit.
  if (ending === 'abandoned') process.exit(exitCodes.failed);
  if (session.ending === undefined) process.stdout.write('\n');
};

/** `abandoned`: the user pressed Ctrl-C again instead of waiting for the running command. */
type PromptEnding = 'finished' | 'abandoned';

/** Passes the lines of a terminal to a session, one at a time, and handles Ctrl-C. */
class PromptLoop {
  readonly #session: ShellSession;
  readonly #terminal: Interface;
  readonly #ending = Promise.withResolvers<PromptEnding>();
  /** `interrupted`: Ctrl-C could not cancel the running command, so another one exits. */
  #activity: 'prompting' | 'running' | 'interrupted' = 'prompting';
  /** Settles when all lines so far have run. Pasted lines arrive together, and must not overlap. */
  #work: Promise<void> = Promise.resolve();
  #queuedLines = 0;
  /** Queued lines still run after Ctrl-D, but readline can show no more prompts. */
  #isClosed = false;

  constructor(session: ShellSession, terminal: Interface) {
    this.#session = session;
    this.#terminal = terminal;
  }

  run(): Promise<PromptEnding> {
    this.#terminal.on('line', (line) => this.#enqueue(line));
    this.#terminal.on('SIGINT', () => this.#interrupt());
    this.#terminal.on('close', () => {
      this.#isClosed = true;
      void this.#work.then(() => this.#ending.resolve('finished'));
    });
    this.#showPrompt();
    return this.#ending.promise;
  }

  #enqueue(line: string): void {
    const interruptsBefore = this.#session.interrupts;
    this.#queuedLines += 1;
    this.#work = this.#work.then(() => this.#runLine(line, interruptsBefore));
  }

  async #runLine(line: string, interruptsBefore: number): Promise<void> {
    const session = this.#session;
    const wasInterrupted = (): boolean => session.interrupts > interruptsBefore;
    this.#queuedLines -= 1;
    if (session.ending !== undefined || wasInterrupted()) return;
    this.#activity = 'running';
    await session.addLine(line);
    this.#activity = 'prompting';
    if (wasInterrupted()) session.reset();
    // The last pasted line may still be waiting for Enter. After an error, it must be skipped too.
    const isDrained = this.#queuedLines === 0 && this.#terminal.line === '';
    if (isDrained) session.onInputDrained();
    if (session.ending !== undefined) this.#terminal.close();
    else if (!this.#isClosed) this.#showPrompt();
  }

  #interrupt(): void {
    this.#discardTypedLine();
    process.stdout.write('\n');
    const isCancelled = this.#session.interrupt();
    if (this.#activity === 'prompting') {
      this.#session.reset();
      this.#showPrompt();
    } else if (this.#activity === 'interrupted') {
      this.#ending.resolve('abandoned');
      this.#terminal.close();
    } else if (!isCancelled) {
      this.#activity = 'interrupted';
      inform(stillRunningMessage);
    }
  }

  /** readline keeps the line after Ctrl-C, so it would become the start of the next statement. */
  #discardTypedLine(): void {
    if (this.#terminal.line === '') return;
    const moveToEnd = { ctrl: true, name: 'e' };
    const deleteToStart = { ctrl: true, name: 'u' };
    this.#terminal.write(null, moveToEnd);
    this.#terminal.write(null, deleteToStart);
  }

  #showPrompt(): void {
    const { hasIncompleteStatement, connection } = this.#session;
    const prompt = hasIncompleteStatement ? continuationPrompt : prompts[connection.transaction];
    this.#terminal.setPrompt(prompt);
    this.#terminal.prompt();
  }
}

/** How long table and column names are cached. */
const nameCacheMs = 5000;

const namesMax = 2000;

const keywords =
  'ALTER AND AS ASC BETWEEN BY CASE COLUMN CREATE DEFAULT DELETE DESC DISTINCT DROP ELSE END EXISTS EXPLAIN FROM GROUP HAVING IN INDEX INNER INSERT INTO IS JOIN KEY LEFT LIKE LIMIT NOT NULL ON OR ORDER PRIMARY REFERENCES RETURNING SELECT SET TABLE THEN UNION UNIQUE UPDATE VALUES VIEW WHEN WHERE WITH'.split(
    ' ',
  );

const namesQuery = `SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')
  UNION SELECT p.name FROM sqlite_schema s JOIN pragma_table_info(s.name) p
  WHERE s.type IN ('table', 'view') LIMIT ${namesMax}`;

const lastWordPattern = /[\p{L}\p{N}_.$]*$/u;

/** Completes dot commands, table and column names, and SQL keywords. */
class Completion {
  readonly #session: ShellSession;
  #names: readonly string[] = [];
  #cachedAtMs = Number.NEGATIVE_INFINITY;

  constructor(session: ShellSession) {
    this.#session = session;
  }

  /** Returns the candidates and the prefix that they complete, as node:readline expects. */
  async complete(line: string): Promise<[string[], string]> {
    const word = lastWordPattern.exec(line)?.[0] ?? '';
    if (line.startsWith('.')) return [completeCommand(line, word), word];
    const names = await this.#schemaNames();
    const lower = word.toLowerCase();
    const typedLower = word !== '' && word === lower;
    const words = keywords.map((keyword) => (typedLower ? keyword.toLowerCase() : keyword));
    const matches = [...names, ...words].filter((name) => name.toLowerCase().startsWith(lower));
    return [[...new Set(matches)], word];
  }

  /** Table and column names. Falls back to the cached names if the query fails. */
  async #schemaNames(): Promise<readonly string[]> {
    if (performance.now() - this.#cachedAtMs < nameCacheMs) return this.#names;
    this.#cachedAtMs = performance.now();
    try {
      // Not on the session's connection, which may be running a statement.
      const { client, state } = this.#session;
      const connection = new SingleStatements(client, '/db/query');
      const result = await connection.run(namesQuery, { level: state.level });
      if (result.kind === 'rows') {
        this.#names = result.rows.flatMap(([name]) =>
          typeof name === 'string' ? [escapeForTerminal(name)] : [],
        );
      }
    } catch {
      // The next statement will report the error.
    }
    return this.#names;
  }
}

/** In a usage such as `.bail [on|off]`, the words in lower case are literal choices. */
const argumentChoicesFor = (line: string): readonly string[] => {
  const command = dotCommands.find((one) => line.startsWith(`${nameOfCommand(one)} `));
  if (command === undefined) return [];
  if (nameOfCommand(command) === '.mode') return modes;
  const [usage] = command;
  return usage.match(/(?<=[ [|])[a-z]+/g) ?? [];
};

const completeCommand = (line: string, word: string): string[] => {
  const isFirstWord = line === word;
  const choices = isFirstWord ? dotCommands.map(nameOfCommand) : argumentChoicesFor(line);
  return choices.filter((choice) => choice.startsWith(word));
};

const historyLinesMax = 1000;

const fileBytesMax = 4 * 1024 * 1024;
