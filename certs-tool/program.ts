// Registers the commands with commander, runs one, and prints its report or error.

import type { Command as Parser } from 'commander';
import { caNew, rotate } from '#certs-tool/commands/ca.ts';
import type { Command, CommandInput, Report } from '#certs-tool/commands/command.ts';
import { inspect, list } from '#certs-tool/commands/inspect.ts';
import { client, csr, https, node, sign } from '#certs-tool/commands/issue.ts';
import { renew } from '#certs-tool/commands/renew.ts';
import { crl, revoke } from '#certs-tool/commands/revoke.ts';
import { check, verify } from '#certs-tool/commands/verify.ts';
import { addCommand, createProgram, parseCommandLine } from '#command-line.ts';
import { CodedError, type ErrorCode } from '#errors.ts';
import { SafetyCheckError } from './messages.ts';
import type { Machine } from './system.ts';

const programName = 'stockade-certs';

/** In the order of the help text. */
const commands: readonly Command[] = [
  caNew,
  node,
  https,
  client,
  csr,
  sign,
  renew,
  revoke,
  crl,
  rotate,
  list,
  inspect,
  verify,
  check,
];

export interface ProgramContext {
  readonly machine: Machine;
  readonly version: string;
  readonly out: (line: string) => void;
  readonly err: (line: string) => void;
}

interface Failure {
  readonly code: ErrorCode | 'safety_check';
  readonly message: string;
  readonly hint: string | undefined;
  readonly exit: number;
}

/** All other errors exit with 1. */
const exitCodes: Partial<Record<ErrorCode, number>> = {
  usage: 2,
  already_exists: 5,
  config_invalid: 78,
  file_permissions: 78,
};

const toFailure = (error: unknown): Failure => {
  if (error instanceof SafetyCheckError) {
    return { code: 'safety_check', message: error.message, hint: error.hint, exit: 5 };
  }
  if (!(error instanceof CodedError)) throw error;
  const { code, message, details } = error;
  return { code, message, hint: details.hint, exit: exitCodes[code] ?? 1 };
};

const printError = (
  summary: string,
  failure: Failure,
  json: boolean,
  { err }: ProgramContext,
): number => {
  const { code, message, hint, exit } = failure;
  if (json) {
    err(JSON.stringify({ error: { code, summary, message, hint } }));
    return exit;
  }
  err(`${programName}: ${summary}: ${message}`);
  if (hint !== undefined) err(`  hint: ${hint}`);
  return exit;
};

const printReport = (report: Report, json: boolean, { out, err }: ProgramContext): number => {
  if (json) out(JSON.stringify(report.data, undefined, 2));
  else for (const line of report.lines) out(line);
  if (!json) for (const line of report.advice ?? []) err(`note: ${line}`);
  return report.exit ?? 0;
};

/** Declares the help text and options, and returns a function that reads the parsed input. */
const declareCommand = (parser: Parser, command: Command): (() => CommandInput) => {
  parser
    .description(command.summary)
    .usage(`${command.parameters} [options]`.trim())
    .addHelpText('after', `\nExample: ${programName} ${command.example}`);
  if (command.argument !== undefined) parser.argument(command.argument);

  const optionValues = new Map<string, string[]>();
  for (const [name, { value, help, multiple }] of Object.entries(command.options)) {
    parser.option(value === undefined ? `--${name}` : `--${name} <${value}>`, help);
    parser.on(`option:${name}`, (text: string = 'true') => {
      // Commander would take the next option for the value, and `--out --force` would write keys
      // to a directory of that name.
      if (text === '' || text.startsWith('--')) parser.error(`--${name} requires a value`);
      if (optionValues.has(name) && multiple !== true) parser.error(`--${name} is given twice`);
      optionValues.set(name, [...(optionValues.get(name) ?? []), text]);
    });
  }
  parser.option('--json', 'print results and errors as JSON');
  return () => ({
    command: command.name,
    args: parser.args,
    text: (name) => optionValues.get(name)?.[0],
    texts: (name) => optionValues.get(name) ?? [],
    flag: (name) => optionValues.has(name),
  });
};

const lineByLine =
  (write: (line: string) => void) =>
  (text: string): void => {
    for (const line of text.trimEnd().split('\n')) write(line);
  };

/** Runs the command line and returns the exit code. */
export const runProgram = (args: readonly string[], context: ProgramContext): number => {
  const program = createProgram({
    name: programName,
    description: 'Manage the CAs and certificates of a cluster. No running node is required.',
    version: context.version,
    footer:
      'Exit codes: 0 success, 1 failure or problems found, 2 usage error,\n' +
      '            5 stopped by a safety check (nothing changed), 78 invalid configuration',
    writeOut: lineByLine(context.out),
    writeErr: lineByLine(context.err),
  });
  const json = args.includes('--json');
  let failureSummary = 'invalid command line';
  let report: Report | undefined;
  for (const command of commands) {
    const parser = addCommand(program, command.name);
    const readInput = declareCommand(parser, command);
    parser.action(() => {
      failureSummary = command.failure;
      report = command.run(readInput(), context.machine);
    });
  }
  try {
    const parseStatus = parseCommandLine(program, args);
    return report === undefined ? parseStatus : printReport(report, json, context);
  } catch (error) {
    return printError(failureSummary, toFailure(error), json, context);
  }
};
