// The entry point of `stockade-certs`.
import { runProgram } from '#base/command-line/program.ts';
import type { CodedError } from '#base/errors.ts';
import { program } from './program.ts';

const printErrorAsJson = ({ code, message, details }: CodedError): void => {
  process.stderr.write(`${JSON.stringify({ error: { code, message, hint: details.hint } })}\n`);
};

void runProgram(program, process.argv.includes('--json') ? printErrorAsJson : undefined);
