// The interactive shell: prompt, tab completion and history.

import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline/promises';
import { exitCodes } from '#command-line/exit-code.ts';
import { readTextFile, writePrivateText } from '#io/file-streams.ts';
import { levels, type TransactionState } from './connection.ts';
import { dotCommands } from './dot-commands.ts';
import { modes } from './render.ts';
import type { Session } from './session.ts';
import { SingleStatements } from './single-statements.ts';

/** The marks are those of psql. */
const prompts: Readonly<Record<TransactionState, string>> = {
  none: 'stockade> ',
  open: 'stockade*> ',
  lost: 'stockade!> ',
};
const continuationPrompt = '     ...> ';

const stillRunningMessage =
  'Still running. A write takes effect unless `stockade kill` stops it. Ctrl-C again exits the shell.\n';

/** Runs until Ctrl-D or `.exit`. Ctrl-C discards the current input, and cancels a read. */
export const runTerminal = async (
  session: Session,
  historyFile: string,
  nowMs: () => number,
): Promise<void> => {
  const completion = new Completion(session, nowMs);
  const terminal = createInterface({
    input: process.stdin,
    output: process.stdout,
    terminal: true,
    history: [...(await readHistory(historyFile))].reverse(),
    historySize: historyLinesMax,
    removeHistoryDuplicates: true,
    completer: (line: string) => completion.complete(line),
  });
  let history: readonly string[] = [];
  terminal.on('history', (lines: string[]) => {
    history = [...lines].reverse();
  });
  const showPrompt = (): void => {
    terminal.setPrompt(
      session.pending ? continuationPrompt : prompts[session.connection.transaction],
    );
    terminal.prompt();
  };
  const ending = await new Promise<'finished' | 'abandoned'>((resolve) => {
    let work: Promise<void> = Promise.resolve();
    let [queuedLines, isClosed] = [0, false];
    let activity: 'prompting' | 'running' | 'interrupted' = 'prompting';
    terminal.on('line', (line) => {
      const interruptsBefore = session.interrupts;
      queuedLines += 1;
      // Pasted lines arrive together. Run them in order; Ctrl-C discards the rest.
      work = work.then(async () => {
        queuedLines -= 1;
        if (session.exited || session.interrupts > interruptsBefore) return;
        activity = 'running';
        await session.addLine(line);
        activity = 'prompting';
        if (session.interrupts > interruptsBefore) session.reset();
        // The last pasted line may still be waiting for Enter.
        if (queuedLines === 0 && terminal.line === '') session.onInputDrained();
        if (session.exited) terminal.close();
        else if (!isClosed) showPrompt();
      });
    });
    terminal.on('SIGINT', () => {
      // readline keeps the typed line, so go to its end and delete it.
      if (terminal.line !== '')
        for (const name of ['e', 'u']) terminal.write(null, { ctrl: true, name });
      process.stdout.write('\n');
      const isCancelled = session.interrupt();
      if (activity === 'prompting') {
        session.reset();
        showPrompt();
      } else if (activity === 'interrupted') {
        resolve('abandoned');
        terminal.close();
      } else if (!isCancelled) {
        activity = 'interrupted';
        session.printMessage(stillRunningMessage);
      }
    });
    terminal.on('close', () => {
      isClosed = true;
      void work.then(() => resolve('finished'));
    });
    showPrompt();
  });
  if (history.length > 0) await saveHistory(historyFile, history);
  // The server rolls back an open transaction when it reaches a limit.
  if (ending === 'abandoned') process.exit(exitCodes.failed);
  if (!session.exited) process.stdout.write('\n');
};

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
  readonly #session: Session;
  readonly #nowMs: () => number;
  #names: readonly string[] = [];
  #cachedAtMs = Number.NEGATIVE_INFINITY;

  constructor(session: Session, nowMs: () => number) {
    this.#session = session;
    this.#nowMs = nowMs;
  }

  /** Returns the candidates and the prefix that they complete, as node:readline expects. */
  async complete(line: string): Promise<[string[], string]> {
    const word = lastWordPattern.exec(line)?.[0] ?? '';
    if (line.startsWith('.')) return [this.#completeCommand(line, word), word];
    const names = await this.#schemaNames();
    const lower = word.toLowerCase();
    const typedLower = word !== '' && word === lower;
    const words = keywords.map((keyword) => (typedLower ? keyword.toLowerCase() : keyword));
    const matches = [...names, ...words].filter((name) => name.toLowerCase().startsWith(lower));
    return [[...new Set(matches)], word];
  }

  #completeCommand(line: string, word: string): string[] {
    const [name = '', ...words] = line.split(/\s+/);
    const choices =
      words.length === 0
        ? dotCommands.map((command) => command.name)
        : (argumentChoices[name] ?? []);
    return choices.filter((choice) => choice.startsWith(word));
  }

  /** Table and column names. Falls back to the cached names if the query fails. */
  async #schemaNames(): Promise<readonly string[]> {
    if (this.#nowMs() - this.#cachedAtMs < nameCacheMs) return this.#names;
    this.#cachedAtMs = this.#nowMs();
    try {
      // Not on the session's connection, which may be running a statement.
      const { client, state } = this.#session;
      const connection = new SingleStatements(client, '/db/query');
      const result = await connection.run(namesQuery, { level: state.level, rawValues: true });
      if (result.kind === 'rows') {
        this.#names = result.rows.flatMap(([name]) => (typeof name === 'string' ? [name] : []));
      }
    } catch {
      // The next statement will report the error.
    }
    return this.#names;
  }
}

const argumentChoices: Readonly<Record<string, readonly string[]>> = {
  '.mode': modes,
  '.consistency': levels,
  '.timer': ['on', 'off'],
  '.changes': ['on', 'off'],
  '.nodes': ['all'],
};

const historyLinesMax = 1000;

const fileBytesMax = 4 * 1024 * 1024;

export const historyPath = (): string => join(homedir(), '.stockade_history');

/** Returns the lines oldest first. A missing or unreadable file counts as empty. */
const readHistory = async (path: string): Promise<readonly string[]> => {
  const text = await readTextFile(path, fileBytesMax).catch(() => '');
  return text
    .split('\n')
    .filter((line) => line !== '')
    .slice(-historyLinesMax);
};

/** Saves the lines oldest first, ignoring write errors. */
const saveHistory = async (path: string, lines: readonly string[]): Promise<void> => {
  const recentLines = lines.slice(-historyLinesMax).filter((line) => !line.includes('\n'));
  await writePrivateText(path, recentLines.map((line) => `${line}\n`).join('')).catch(
    () => undefined,
  );
};
