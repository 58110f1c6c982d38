// A temporary directory, and processes, that must not outlast this program.

import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';
import { report } from '#base/command-line/process-io.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { processEnvironment } from '#config/process-environment.ts';

/**
 * A shell cleans up when its input ends, because that also happens if this program is killed, as by
 * the timeout of a CI job. Each line is the current list of processes. The children of a killed
 * node may still create files for a moment.
 */
const cleanUpScript = `
trap '' HUP INT TERM
while read -r line; do pids=$line; done
for pid in $pids; do kill -s KILL -- "$pid"; done
for attempt in 1 2 3 4 5; do rm -rf -- "$1" && exit; sleep 1; done
exit 1`;

export interface Scratch extends AsyncDisposable {
  /** Has mode 0700. */
  readonly directory: string;
  /** Has a process killed at the end. A negative ID stands for a process group. */
  adopt(name: string, pid: number): void;
  /** Call when the process has exited, because another may get its ID. */
  release(name: string): void;
}

/** Disposal resolves when the directory is gone. */
export const openScratch = (): Scratch => {
  const directory = resolve(tmpdir(), `stockade-${randomBytes(6).toString('hex')}`);
  systemFiles.createDirectory(directory);
  const shell = spawn('/bin/sh', ['-c', cleanUpScript, 'stockade-clean-up', directory], {
    stdio: ['pipe', 'ignore', 'ignore'],
    // A signal to this program's process group must not reach it.
    detached: true,
    env: { PATH: `/usr/bin:/bin:${processEnvironment()['PATH'] ?? '/bin'}` },
  });
  // A failure of the shell is reported at the end, by what it has left.
  const exited = once(shell, 'exit').catch(() => undefined);
  shell.stdin.on('error', () => undefined);
  const pids = new Map<string, number>();
  const sendPids = (): void => void shell.stdin.write(`${[...pids.values()].join(' ')}\n`);
  return {
    directory,
    adopt: (name, pid) => {
      pids.set(name, pid);
      sendPids();
    },
    release: (name) => {
      pids.delete(name);
      sendPids();
    },
    [Symbol.asyncDispose]: async () => {
      shell.stdin.end();
      await exited;
      if (systemFiles.status(directory) !== undefined) report(`${directory} could not be removed`);
    },
  };
};
