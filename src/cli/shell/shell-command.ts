// `stockade shell`: runs SQL interactively, from arguments or from standard input.
import { ApiClient } from '#cli/client/api-client.ts';
import { connectionFrom, connectionOptions } from '#cli/client/connection-options.ts';
import type { Command, CommandInput, CommandOption } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { runDotCommand } from './dot-commands.ts';
import { type Mode, modes } from './render.ts';
import { scriptLines } from './script.ts';
import { type DataPath, dataPathFor, type Level, levels, Session } from './session.ts';
import { historyPath, runTerminal } from './terminal.ts';

const chosen = (name: string, choices: readonly string[], description: string): CommandOption => ({
  name,
  kind: 'text',
  value: choices.join('|'),
  defaultValue: choices[0] ?? '',
  description,
});

const choiceOf = <Choice extends string>(
  input: CommandInput,
  name: string,
  choices: readonly Choice[],
): Choice => {
  const text = input.text(name);
  const found = choices.find((choice) => choice === text);
  if (found !== undefined) return found;
  throw new CodedError('usage', `--${name} is ${JSON.stringify(text)}`, {
    hint: `Use one of ${choices.join(', ')}.`,
  });
};

const levelsWeakFirst: readonly Level[] = ['weak', ...levels.filter((level) => level !== 'weak')];

const shellInput = (input: CommandInput): { readonly mode: Mode; readonly level: Level } => ({
  mode: choiceOf(input, 'mode', modes),
  level: choiceOf(input, 'level', levelsWeakFirst),
});

/** Runs standard input as a script. The last semicolon is optional. */
const runPipe = async (session: Session): Promise<void> => {
  for await (const line of scriptLines(process.stdin)) {
    await session.line(line);
    if (session.exited || session.hasStopped) return;
  }
  await session.finish();
};

/** @throws CodedError if the server is unreachable or rejects the credentials */
const dataPathOf = async (client: ApiClient): Promise<DataPath> => {
  const { permissions } = JSON.parse(await client.request({ path: '/whoami' })) as {
    readonly permissions: readonly string[];
  };
  return dataPathFor(permissions);
};

const welcome = (session: Session): string =>
  `${session.client.connection.url.origin}; a statement ends with a semicolon, .help lists commands, Ctrl-D leaves\n`;

const run = async (input: CommandInput): Promise<number> => {
  const { mode, level } = shellInput(input);
  const client = new ApiClient(await connectionFrom(input));
  const interactive = process.stdin.isTTY && process.stdout.isTTY && input.args.length === 0;
  try {
    const session = new Session({
      runCommand: runDotCommand,
      client,
      // Also reports connection and authentication errors before the first statement.
      dataPath: await dataPathOf(client),
      mode,
      level,
      write: (text) => process.stdout.write(text),
      printMessage: (text) => process.stderr.write(text),
      nowMs: () => performance.now(),
    });
    // Row counts would be noise in a script.
    session.state.changes = interactive;
    for (const word of input.args) {
      await session.line(word);
      await session.finish();
    }
    if (interactive) {
      process.stderr.write(welcome(session));
      await runTerminal(session, historyPath(), () => performance.now());
      return exitCodes.done;
    }
    if (input.args.length === 0) await runPipe(session);
    return session.failures === 0 ? exitCodes.done : exitCodes.failed;
  } finally {
    client.close();
  }
};

export const shellCommand: Command = {
  name: 'shell',
  summary: 'run SQL interactively, from arguments or from standard input',
  usage: 'stockade shell [--server PLACE] [OPTIONS] [STATEMENT...]',
  example: 'stockade shell --server stockade-data/cluster.json --mode csv "SELECT * FROM t"',
  takesSettings: false,
  options: [
    chosen('mode', modes, 'output format'),
    chosen('level', levelsWeakFirst, 'read consistency level'),
    ...connectionOptions,
  ],
  run,
};
