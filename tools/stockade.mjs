#!/usr/bin/env node
// The package's `stockade` command. Starts the program with the pinned Node.js.
import { runProgram } from './launcher/run-program.mjs';

await runProgram('src/cli/main.ts');
