// Runs the operator's `stockade` commands, and keeps a transcript of them and of the nodes' logs.
import { setTimeout as pause } from 'node:timers/promises';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { RunningCommand } from '#test/harness/command.ts';

const attemptsMax = 4;
const retryMs = 2000;

interface Outcome {
  readonly code: number | null;
  /** Standard output, then standard error. */
  readonly output: string;
}

export class Terminal {
  readonly #directory: string;
  readonly #log: (line: string) => void;
  readonly #history: { readonly heading: string; readonly command: RunningCommand }[] = [];
  #isClosed = false;

  constructor(directory: string, log: (line: string) => void) {
    this.#directory = directory;
    this.#log = log;
  }

  get transcript(): string {
    return this.#history
      .map(({ heading, command }) => `${heading}\n${command.stdout}${command.stderr}`)
      .join('\n');
  }

  /** Starts a command that runs until it ends or the terminal is closed. */
  start(...args: readonly string[]): RunningCommand {
    if (this.#isClosed) throw new Error('the test has ended');
    const command = new RunningCommand(args, { cwd: this.#directory });
    const heading = `${new Date().toISOString()} $ stockade ${args.join(' ')}`;
    this.#history.push({ heading, command });
    return command;
  }

  /** Waits for a command to end. One that hangs is killed, and has no code. */
  async finish(command: RunningCommand): Promise<Outcome> {
    const { code, stdout, stderr } = await command.finish();
    return { code, output: stdout + stderr };
  }

  /** Runs a command that may fail. */
  attempt(...args: readonly string[]): Promise<Outcome> {
    return this.finish(this.start(...args));
  }

  /** Returns the output. As an operator would, it repeats a command that met an election. */
  async run(...args: readonly string[]): Promise<string> {
    for (let attempt = 1; ; attempt++) {
      const { code, output } = await this.attempt(...args);
      if (code === exitCodes.done) return output;
      const failure = `stockade ${args.join(' ')} exited with ${code}: ${output.trim()}`;
      if (code !== exitCodes.unreachable || attempt === attemptsMax) throw new Error(failure);
      this.#log(`repeating: ${failure}`);
      await pause(retryMs);
    }
  }

  /** Kills everything that still runs. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#history.map(({ command }) => command.stop('SIGKILL')));
  }
}
