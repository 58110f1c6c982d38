// Runs one command line: finds the command, prints what it reports, turns its errors into three
// sentences (what happened, why, what to do) and an exit status.

import type { Command as Parser } from 'commander';
import { caNew, rotate } from '#certs-tool/commands/ca.ts';
import type { Command, Machine, Report, Typed } from '#certs-tool/commands/command.ts';
import { inspect, list } from '#certs-tool/commands/inspect.ts';
import { client, csr, https, node, sign } from '#certs-tool/commands/issue.ts';
import { renew } from '#certs-tool/commands/renew.ts';
import { crl, revoke } from '#certs-tool/commands/revoke.ts';
import { check, verify } from '#certs-tool/commands/verify.ts';
import { addCommand, createProgram, parseCommandLine } from '#command-line.ts';
import { CodedError, type ErrorCode } from '#errors.ts';
import { GuardRefusal } from './messages.ts';

const programName = 'stockade-certs';

/** Every command, in the order of a cluster's life. */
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

/** Where the program writes, and what it is. */
export interface Surroundings {
  readonly machine: Machine;
  readonly version: string;
  readonly out: (line: string) => void;
  readonly err: (line: string) => void;
}

interface Failure {
  readonly code: ErrorCode | 'guard';
  readonly why: string;
  readonly next: string | undefined;
  readonly exit: number;
}

/** Exit statuses other than 1. */
const exits: Partial<Record<ErrorCode, number>> = {
  usage: 2,
  already_exists: 5,
  config_invalid: 78,
  file_permissions: 78,
};

const failureFrom = (error: unknown): Failure => {
  if (error instanceof GuardRefusal) {
    return { code: 'guard', why: error.message, next: error.hint, exit: 5 };
  }
  if (!(error instanceof CodedError)) throw error;
  const { code, message, details } = error;
  return { code, why: message, next: details.hint, exit: exits[code] ?? 1 };
};

const tell = (what: string, failure: Failure, json: boolean, { err }: Surroundings): number => {
  const { code, why, next, exit } = failure;
  if (json) {
    err(JSON.stringify({ error: { code, what, why, next } }));
    return exit;
  }
  err(`${programName}: ${what}`);
  err(`  why: ${why}`);
  if (next !== undefined) err(`  do:  ${next}`);
  return exit;
};

const print = (report: Report, json: boolean, { out, err }: Surroundings): number => {
  if (json) out(JSON.stringify(report.data, undefined, 2));
  else for (const line of report.lines) out(line);
  if (!json) for (const line of report.advice ?? []) err(`note: ${line}`);
  return report.exit ?? 0;
};

/** Declares the help text and options, and returns a function that reads the parsed input. */
const declareCommand = (parser: Parser, command: Command): (() => Typed) => {
  parser
    .description(command.summary)
    .usage(`${command.parameters} [options]`.trim())
    .addHelpText('after', `\nExample: ${programName} ${command.example}`);
  const { min, max } = command.words;
  const argument = `${/[A-Z|]+/.exec(command.parameters)?.[0]}${max > 1 ? '...' : ''}`;
  if (max > 0) parser.argument(min > 0 ? `<${argument}>` : `[${argument}]`);

  const given = new Map<string, string[]>();
  for (const [name, { value, help, multiple }] of Object.entries(command.options)) {
    parser.option(value === undefined ? `--${name}` : `--${name} <${value}>`, help);
    parser.on(`option:${name}`, (text: string = 'true') => {
      // Commander would take the next option for the value, and `--out --force` would write keys
      // to a directory of that name.
      if (text === '' || text.startsWith('--')) parser.error(`--${name} requires a value`);
      if (given.has(name) && multiple !== true) parser.error(`--${name} is given twice`);
      given.set(name, [...(given.get(name) ?? []), text]);
    });
  }
  parser.option('--json', 'print results and errors as JSON');
  return () => ({
    command: command.name,
    words: parser.args,
    text: (name) => given.get(name)?.[0],
    texts: (name) => given.get(name) ?? [],
    flag: (name) => given.has(name),
  });
};

const lineByLine =
  (write: (line: string) => void) =>
  (text: string): void => {
    for (const line of text.trimEnd().split('\n')) write(line);
  };

/** Runs the command line and returns the exit code. */
export const runProgram = (args: readonly string[], around: Surroundings): number => {
  const program = createProgram({
    name: programName,
    description: 'Manage the CAs and certificates of a cluster. No running node is required.',
    version: around.version,
    footer:
      'Exit codes: 0 success, 1 failure or problems found, 2 usage error,\n' +
      '            5 stopped by a safety check (nothing changed), 78 invalid configuration',
    writeOut: lineByLine(around.out),
    writeErr: lineByLine(around.err),
  });
  const json = args.includes('--json');
  let failureSummary = 'invalid command line';
  let report: Report | undefined;
  for (const command of commands) {
    const parser = addCommand(program, command.name);
    const readInput = declareCommand(parser, command);
    parser.action(() => {
      failureSummary = command.failure;
      report = command.run(readInput(), around.machine);
    });
  }
  try {
    const parseStatus = parseCommandLine(program, args);
    return report === undefined ? parseStatus : print(report, json, around);
  } catch (error) {
    return tell(failureSummary, failureFrom(error), json, around);
  }
};
