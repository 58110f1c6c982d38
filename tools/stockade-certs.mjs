#!/usr/bin/env node
// The package's `stockade-certs` command. Starts the program with the pinned Node.js.
import { runProgram } from './launcher/run-program.mjs';

await runProgram('certs-tool/main.ts');
