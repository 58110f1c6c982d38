// The declaration of a command. program.ts derives its parser and help text from it.
import { CodedError } from '#errors.ts';

/** An option: `--name value`, or a switch. */
export interface CommandOption {
  readonly name: string;
  readonly kind: 'text' | 'integer' | 'switch';
  /** The placeholder in the help text, such as `DIR`. */
  readonly value: string;
  readonly defaultValue: string;
  readonly description: string;
  /** The range of an integer option. */
  readonly min?: number;
  readonly max?: number;
}

/** An option that takes a value and defaults to the empty string. */
export const textOption = (name: string, value: string, description: string): CommandOption => ({
  name,
  kind: 'text',
  value,
  defaultValue: '',
  description,
});

/** An option without a value, off by default. */
export const switchOption = (name: string, description: string): CommandOption => ({
  name,
  kind: 'switch',
  value: '',
  defaultValue: 'false',
  description,
});

export const jsonOption = switchOption('json', 'print JSON');

/** The parsed command line. Omitted options have their default values. */
export interface CommandInput {
  readonly text: (name: string) => string;
  readonly integer: (name: string) => number;
  readonly flag: (name: string) => boolean;
  /** Whether the option was on the command line. */
  readonly given: (name: string) => boolean;
  /** Positional arguments. */
  readonly args: readonly string[];
  /** `--a.b value` for settings, when the command takes settings. */
  readonly settings: ReadonlyMap<string, string>;
}

/**
 * The command's only argument. `description` completes the message "specify ...".
 *
 * @throws CodedError `usage`
 */
export const requireOneArgument = (
  input: CommandInput,
  description: string,
  example: string,
): string => {
  const [argument, ...extra] = input.args;
  if (argument !== undefined && extra.length === 0) return argument;
  throw new CodedError('usage', `specify ${description}`, { hint: `For example: ${example}` });
};

export interface Command {
  readonly name: string;
  readonly summary: string;
  readonly usage: string;
  readonly example: string;
  readonly options: readonly CommandOption[];
  /** Reject positional arguments. Otherwise `ready n2` would silently check the local node. */
  readonly takesNoArguments?: true;
  /** Takes `--http.listen` and every other setting of a node as an option. */
  readonly takesSettings: boolean;
  /** Resolves to the exit code. @throws CodedError */
  readonly run: (input: CommandInput) => Promise<number>;
}
