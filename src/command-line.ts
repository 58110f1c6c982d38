// The commander setup that `stockade` and `stockade-certs` share. Commander never exits the process
// or prints an error here: usage errors are thrown, and each program reports them.
import { Command, CommanderError } from 'commander';
import { CodedError } from './errors.ts';

export interface ProgramOptions {
  readonly name: string;
  readonly description: string;
  readonly version: string;
  /** Appended to every help page. */
  readonly footer: string;
  readonly writeOut: (text: string) => void;
  /** Receives the help page when no command was given. */
  readonly writeErr: (text: string) => void;
}

const fullName = (command: Command): string =>
  command.parent === null ? command.name() : `${fullName(command.parent)} ${command.name()}`;

const throwUsageErrors = (command: Command): Command =>
  command.exitOverride((error) => {
    if (error.exitCode === 0 || error.code === 'commander.help') throw error;
    const message = error.message
      .replace(/^error: /, '')
      // The value of an unknown option may be a secret, as in --password=...
      .replace(/^(unknown option '[^=]*)=.*'/s, "$1'")
      .replace('\n(', ' (');
    throw new CodedError('usage', message, { hint: `See: ${fullName(command)} --help` });
  });

/** Creates a program without commands. */
export const createProgram = (options: ProgramOptions): Command => {
  const { name, description, version, footer, writeOut, writeErr } = options;
  return throwUsageErrors(new Command(name))
    .description(description)
    .version(`${name} ${version}`, '-v, --version', 'print the version')
    .enablePositionalOptions()
    .helpCommand(false)
    .configureHelp({
      helpWidth: 100,
      subcommandTerm: (command) => command.name(),
      subcommandDescription: (command) =>
        command.description() ||
        `subcommands: ${command.commands.map((sub) => sub.name()).join(', ')}`,
    })
    .configureOutput({ writeOut, writeErr, outputError: () => undefined })
    .addHelpText('afterAll', `\n${footer}`);
};

/** Adds a command such as `user token add`, creating its parent commands as needed. */
export const addCommand = (program: Command, path: string): Command =>
  path
    .split(' ')
    .reduce(
      (parent, name) =>
        parent.commands.find((command) => command.name() === name) ??
        throwUsageErrors(parent.command(name)),
      program,
    );

/**
 * Parses the arguments and calls the action of the selected command.
 *
 * @returns 0, or 2 if help was printed because the command is missing
 * @throws CodedError `usage`, or whatever the action throws
 */
export const parseCommandLine = (program: Command, args: readonly string[]): number => {
  try {
    // Commander's own `help` command does not reach nested commands.
    program.parse(args[0] === 'help' ? [...args.slice(1), '--help'] : args, { from: 'user' });
    return 0;
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2;
    throw error;
  }
};
