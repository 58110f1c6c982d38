// The shell at a terminal: prompt, history, completion. Ctrl-C drops what is begun, Ctrl-D leaves.
import { createInterface } from 'node:readline/promises';
import { Completion } from './completion.ts';
import { historyLinesMax, keepHistory, readHistory } from './history.ts';
import type { Session } from './session.ts';

const prompt = 'stockade> ';
const morePrompt = '     ...> ';

/** Runs until the person leaves. */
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
  const ask = (): void => {
    terminal.setPrompt(session.pending ? morePrompt : prompt);
    terminal.prompt();
  };
  await new Promise<void>((resolve) => {
    let work: Promise<void> = Promise.resolve();
    let [interrupts, waiting, isClosed] = [0, 0, false];
    terminal.on('line', (line) => {
      const before = interrupts;
      waiting += 1;
      // Pasted lines come together; each waits for the one before, and Ctrl-C drops the rest.
      work = work.then(async () => {
        waiting -= 1;
        if (session.over || interrupts > before) return;
        await session.line(line);
        // The last line of a paste may lack its end, and wait for Enter.
        if (waiting === 0 && terminal.line === '') session.caughtUp();
        if (session.over) terminal.close();
        else if (!isClosed) ask();
      });
    });
    terminal.on('SIGINT', () => {
      interrupts += 1;
      session.abandon();
      process.stdout.write('\n');
      ask();
    });
    terminal.on('close', () => {
      isClosed = true;
      void work.then(resolve);
    });
    ask();
  });
  if (history.length > 0) await keepHistory(historyFile, history);
  if (!session.over) process.stdout.write('\n');
};
