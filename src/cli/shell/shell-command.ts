// `stockade shell`: runs SQL interactively, from arguments or from standard input.
import { ApiClient } from '#cli/client/api-client.ts';
import { connectionOptions, resolveConnection } from '#cli/client/connection-options.ts';
import type { Command, CommandInput, CommandOption } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { runDotCommand } from './dot-commands.ts';
import { type Mode, modes } from './render.ts';
import { readScriptLines } from './script.ts';
import { type DataPath, dataPathFor, type Level, levels, Session } from './session.ts';
import { historyPath, runTerminal } from './terminal.ts';

const choiceOption = (
  name: string,
  choices: readonly string[],
  description: string,
): CommandOption => ({
  name,
  kind: 'text',
  value: choices.join('|'),
  defaultValue: choices[0] ?? '',
  description,
});

const parseChoice = <Choice extends string>(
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

const parseShellOptions = (
  input: CommandInput,
): { readonly mode: Mode; readonly level: Level } => ({
  mode: parseChoice(input, 'mode', modes),
  level: parseChoice(input, 'level', levelsWeakFirst),
});

/** Runs standard input as a script. The last semicolon is optional. */
const runPipe = async (session: Session): Promise<void> => {
  for await (const line of readScriptLines(process.stdin)) {
    await session.addLine(line);
    if (session.exited || session.hasStopped) return;
  }
  await session.finish();
};

/** @throws CodedError if the server is unreachable or rejects the credentials */
const fetchDataPath = async (client: ApiClient): Promise<DataPath> => {
  const { permissions } = JSON.parse(await client.request({ path: '/whoami' })) as {
    readonly permissions: readonly string[];
  };
  return dataPathFor(permissions);
};

const welcomeMessage = (session: Session): string =>
  `${session.client.connection.url.origin}; a statement ends with a semicolon, .help lists commands, Ctrl-D exits\n`;

const run = async (input: CommandInput): Promise<number> => {
  const { mode, level } = parseShellOptions(input);
  const client = new ApiClient(await resolveConnection(input));
  const interactive = process.stdin.isTTY && process.stdout.isTTY && input.args.length === 0;
  try {
    const session = new Session({
      runCommand: runDotCommand,
      client,
      // Also reports connection and authentication errors before the first statement.
      dataPath: await fetchDataPath(client),
      mode,
      level,
      write: (text) => process.stdout.write(text),
      printMessage: (text) => process.stderr.write(text),
      nowMs: () => performance.now(),
    });
    // Row counts would be noise in a script.
    session.state.changes = interactive;
    for (const argument of input.args) {
      await session.addLine(argument);
      await session.finish();
    }
    if (interactive) {
      process.stderr.write(welcomeMessage(session));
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
  usage: 'stockade shell [--server SERVER] [OPTIONS] [STATEMENT...]',
  example: 'stockade shell --server stockade-data/cluster.json --mode csv "SELECT * FROM t"',
  takesSettings: false,
  options: [
    choiceOption('mode', modes, 'output format'),
    choiceOption('level', levelsWeakFirst, 'read consistency level'),
    ...connectionOptions,
  ],
  run,
};
