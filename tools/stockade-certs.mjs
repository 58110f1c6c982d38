#!/usr/bin/env node
// The package's `stockade-certs` command. Starts the program with a supported Node.js.
import { runProgram } from './run-program.mjs';

runProgram('certs-tool/main.ts');
