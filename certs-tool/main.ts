// The entry point of `stockade-certs`.
import { randomBytes } from 'node:crypto';
import { runProgram } from './program.ts';
import { diskFiles, programVersion, readStandardInput } from './system.ts';

const nodeMajorMin = 24;

const isAlive = (pid: number): boolean => {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // EPERM means that the process exists but belongs to another user.
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
};

// A closed pipe, as in `| head -1`, is not an error.
for (const stream of [process.stdout, process.stderr]) {
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error;
  });
}

if (Number.parseInt(process.versions.node, 10) < nodeMajorMin) {
  process.stderr.write(`stockade-certs: Node.js ${nodeMajorMin} or newer is needed\n`);
  process.exitCode = 78;
} else {
  process.exitCode = runProgram(process.argv.slice(2), {
    machine: {
      files: diskFiles,
      now: () => new Date(),
      randomBytes,
      standardInput: readStandardInput,
      isAlive,
      pid: process.pid,
    },
    version: programVersion(import.meta.dirname),
    out: (line) => process.stdout.write(`${line}\n`),
    err: (line) => process.stderr.write(`${line}\n`),
  });
}
