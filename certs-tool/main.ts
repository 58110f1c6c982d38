// The entry point of `stockade-certs`.
import { runProgram } from '#command-line/program.ts';
import type { CodedError } from '#errors.ts';
import { program } from './program.ts';

const printErrorAsJson = ({ code, message, details }: CodedError): void => {
  process.stderr.write(`${JSON.stringify({ error: { code, message, hint: details.hint } })}\n`);
};

void runProgram(program, process.argv.includes('--json') ? printErrorAsJson : undefined);
