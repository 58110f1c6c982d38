// Runs a commander program, `stockade` or `stockade-certs`, and turns its errors into messages and
// exit codes. An action that fails throws a CodedError, or sets `process.exitCode`.

import { CommanderError, type CommandUnknownOpts } from '@commander-js/extra-typings';
import { CodedError } from '#base/errors.ts';
import { restoreDefaultSignals } from './default-signals.ts';
import { escapeOutput } from './escaped-output.ts';
import { exitCodeOf, exitCodes } from './exit-code.ts';
import { hintOf } from './hints.ts';
import { handleOutputErrors } from './process-io.ts';

const exitCodesHelp = `
Exit codes: 0 success, 1 failure, 2 usage error, 3 access denied, 4 unreachable,
            5 stopped by a safety check (nothing changed), 78 invalid configuration`;

/** Runs the command that the process's arguments select. */
export const runProgram = async (
  program: CommandUnknownOpts,
  printError = (error: CodedError): void => printErrorText(program.name(), error),
): Promise<void> => {
  handleOutputErrors();
  escapeOutput(process.stdout);
  escapeOutput(process.stderr);
  restoreDefaultSignals();
  const failUnfinished = (): void => {
    process.exitCode = exitCodes.failed;
  };
  // The event loop may drain while the command still waits for something.
  process.once('beforeExit', failUnfinished);
  throwUsageErrors(program);
  program.addHelpText('afterAll', exitCodesHelp);
  program.hook('preAction', (_, command) => requireOptionValues(command));
  try {
    const args = process.argv.slice(2);
    // Commander's own `help` command does not reach nested commands.
    const words = args[0] === 'help' ? [...args.slice(1), '--help'] : args;
    await program.parseAsync(words, { from: 'user' });
  } catch (error) {
    if (error instanceof CommanderError) {
      // Commander has printed help or the version.
      process.exitCode = error.exitCode === 0 ? exitCodes.done : exitCodes.usage;
    } else {
      const coded = toCodedError(error);
      printError(coded);
      process.exitCode = exitCodeOf(coded.code);
    }
  }
  process.off('beforeExit', failUnfinished);
};

/** Makes a command and its subcommands throw usage errors, instead of printing them and exiting. */
export const throwUsageErrors = (command: CommandUnknownOpts, path = command.name()): void => {
  command
    .enablePositionalOptions()
    .helpCommand(false)
    .configureHelp({ helpWidth: 100, subcommandTerm: (subcommand) => subcommand.name() })
    // Without a command, help goes to standard output too.
    .configureOutput({
      writeErr: (text) => process.stdout.write(text),
      outputError: () => undefined,
    })
    .exitOverride((error) => {
      if (error.exitCode === 0 || error.code === 'commander.help') throw error;
      const message = error.message
        .replace(/^error: /, '')
        // The value of an unknown option may be a secret, as in --password=...
        .replace(/^(unknown option '[^=]*)=.*'/s, "$1'")
        .replace('\n(', ' (');
      throw new CodedError('usage', message, { hint: `See: ${path} --help` });
    });
  for (const subcommand of command.commands)
    throwUsageErrors(subcommand, `${path} ${subcommand.name()}`);
};

/**
 * Commander takes the next option for a missing value, so `--out --force` would write keys to a
 * directory of that name.
 */
const requireOptionValues = (command: CommandUnknownOpts): void => {
  for (const option of command.options) {
    const value = command.getOptionValue(option.attributeName());
    if (String(value).startsWith('--')) command.error(`${option.long} requires a value`);
  }
};

export const toCodedError = (error: unknown): CodedError => {
  if (error instanceof CodedError) return error;
  if (error instanceof Error && 'syscall' in error && 'path' in error) {
    return new CodedError('storage_failed', error.message, {
      hint: 'Check the path, its permissions and the free disk space.',
    });
  }
  const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return new CodedError('internal', `internal error; please report it\n${text}`);
};

const printErrorText = (name: string, error: CodedError): void => {
  const hint = hintOf(error);
  process.stderr.write(`${name}: ${error.message}${hint === undefined ? '' : `\n  ${hint}`}\n`);
};
