// The interactive shell: prompt, tab completion and history.

import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline/promises';
import { unescaped } from '#command-line/escaped-output.ts';
import { exitCodes } from '#command-line/exit-code.ts';
import { inform } from '#command-line/process-io.ts';
import { readTextFile, writePrivateText } from '#io/file-streams.ts';
import { escapeForTerminal } from '#text/escape.ts';
import type { TransactionState } from './connection.ts';
import { dotCommands, nameOfCommand } from './dot-commands.ts';
import { modes } from './render.ts';
import type { ShellSession } from './session.ts';
import { SingleStatements } from './single-statements.ts';

/** The marks are those of psql. */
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
  const completion = new Completion(session);
  const terminal = createInterface({
    input: process.stdin,
    output: unescaped(process.stdout),
    terminal: true,
    history: saved.match(/.+/g)?.slice(-historyLinesMax).reverse() ?? [],
    historySize: historyLinesMax,
    removeHistoryDuplicates: true,
    completer: (line: string) => completion.complete(line),
  });
  let history: readonly string[] = [];
  terminal.on('history', (lines: string[]) => {
    history = lines.filter((line) => !line.includes('\n')).reverse();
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
        if (session.ending !== undefined || session.interrupts > interruptsBefore) return;
        activity = 'running';
        await session.addLine(line);
        activity = 'prompting';
        if (session.interrupts > interruptsBefore) session.reset();
        // The last pasted line may still be waiting for Enter.
        if (queuedLines === 0 && terminal.line === '') session.onInputDrained();
        if (session.ending !== undefined) terminal.close();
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
        inform(stillRunningMessage);
      }
    });
    terminal.on('close', () => {
      isClosed = true;
      void work.then(() => resolve('finished'));
    });
    showPrompt();
  });
  if (history.length > 0)
    await writePrivateText(historyFile, `${history.join('\n')}\n`).catch(() => undefined);
  // The server rolls back an open transaction when it reaches a limit.
  if (ending === 'abandoned') process.exit(exitCodes.failed);
  if (session.ending === undefined) process.stdout.write('\n');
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

/** The choices for an argument are the words in lower case of the command's usage. */
const completeCommand = (line: string, word: string): string[] => {
  const [usage = ''] = dotCommands.find((one) => line.startsWith(`${nameOfCommand(one)} `)) ?? [];
  const words = usage.startsWith('.mode') ? modes : usage.match(/(?<=[ [|])[a-z]+/g);
  const choices = line === word ? dotCommands.map(nameOfCommand) : (words ?? []);
  return choices.filter((choice) => choice.startsWith(word));
};

const historyLinesMax = 1000;

const fileBytesMax = 4 * 1024 * 1024;
