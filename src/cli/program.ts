// The `stockade` program: registers the commands with commander, runs one and reports its errors.
import { Option, type Command as Parser } from 'commander';
import { addCommand, createProgram, parseCommandLine } from '#command-line.ts';
import { environmentNameOf, settings } from '#config/settings.ts';
import { CodedError } from '#errors.ts';
import { version } from '#version.ts';
import type { Command, CommandInput, CommandOption } from './command.ts';
import { exitCodeOf, exitCodes } from './exit-code.ts';
import { handleOutputErrors } from './process-io.ts';

/** Runs the command line and resolves to the exit code. */
export const runProgram = async (args: readonly string[]): Promise<number> => {
  handleOutputErrors();
  try {
    return await dispatch(await loadCommands(args[0]), args);
  } catch (error) {
    return reportError(error);
  }
};

/** Runs the command that `args` selects and resolves to its exit code. @throws CodedError */
export const dispatch = async (
  commands: readonly Command[],
  args: readonly string[],
): Promise<number> => {
  const write = (text: string): void => void process.stdout.write(text);
  const program = createProgram({
    name: 'stockade',
    description: 'A replicated SQLite server that is secure by default.',
    version,
    footer:
      'Exit codes: 0 success, 1 failure, 2 usage error, 3 access denied, 4 unreachable,\n' +
      '            5 stopped by a safety check (nothing changed), 78 invalid configuration',
    writeOut: write,
    writeErr: write,
  }).addHelpText('after', '\nExample: stockade up --nodes 3');
  let result: Promise<number> | undefined;
  for (const command of commands) {
    const parser = addCommand(program, command.name);
    const readInput = declareCommand(parser, command);
    parser.action(() => {
      result = command.run(readInput());
    });
  }
  const parseStatus = parseCommandLine(program, args);
  return result ?? parseStatus;
};

/** `run` stays resident and health checks run often, so these load only their own code. */
const loadCommands = async (name: string | undefined): Promise<readonly Command[]> => {
  if (name === 'run') return [(await import('./run-command.ts')).runCommand];
  if (name === 'ready' || name === 'status' || name === 'nodes') {
    const { readyCommand, statusCommand, nodesCommand } = await import(
      './cluster/status-commands.ts'
    );
    return [readyCommand, statusCommand, nodesCommand];
  }
  return (await import('./commands.ts')).commands;
};

/** Declares the help text and options, and returns a function that reads the parsed input. */
const declareCommand = (parser: Parser, command: Command): (() => CommandInput) => {
  parser
    .description(command.summary)
    .usage(command.usage.replace(`stockade ${command.name} `, ''))
    .allowExcessArguments(command.takesNoArguments !== true)
    .addHelpText('after', `\nExample: ${command.example}`);

  const optionValues = new Map<string, string>();
  for (const { name, kind, value, defaultValue, description } of command.options) {
    if (kind === 'switch') parser.option(`--${name}`, description);
    else
      parser.option(
        `--${name} <${value}>`,
        description,
        defaultValue === '' ? undefined : defaultValue,
      );
    parser.on(`option:${name}`, (text?: string) => optionValues.set(name, text ?? 'true'));
  }

  const givenSettings = new Map<string, string>();
  for (const [key, { schema }] of command.takesSettings ? settings : []) {
    const help = `${schema.description} (${environmentNameOf(key)})`;
    parser.addOption(new Option(`--${key} <VALUE>`, help).helpGroup('Settings:'));
    parser.on(`option:${key}`, (text: string) => givenSettings.set(key, text));
  }

  const text = (name: string): string =>
    optionValues.get(name) ??
    command.options.find((option) => option.name === name)?.defaultValue ??
    '';
  return () => {
    for (const option of command.options) checkRange(option, text(option.name));
    return {
      text,
      integer: (name) => Number(text(name)),
      flag: (name) => text(name) === 'true',
      given: (name) => optionValues.has(name),
      args: parser.args,
      settings: givenSettings,
    };
  };
};

const checkRange = (option: CommandOption, text: string): void => {
  const { name, kind, min = 0, max = Number.MAX_SAFE_INTEGER } = option;
  if (kind !== 'integer' || text === '') return;
  if (/^\d{1,15}$/.test(text) && Number(text) >= min && Number(text) <= max) return;
  throw new CodedError('usage', `--${name} is ${JSON.stringify(text)}`, {
    hint: `Use ${min} to ${max}.`,
  });
};

const reportError = (error: unknown): number => {
  if (error instanceof CodedError) {
    const hint = error.details.hint === undefined ? '' : `\n  ${error.details.hint}`;
    process.stderr.write(`stockade: ${error.message}${hint}\n`);
    return exitCodeOf(error.code);
  }
  const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
  process.stderr.write(`stockade: internal error; please report it\n${text}\n`);
  return exitCodes.failed;
};
