#!/usr/bin/env node
// The package's `stockade` command. Starts the program with a supported Node.js.
import { runProgram } from './run-program.mjs';

runProgram('src/cli/main.ts');
