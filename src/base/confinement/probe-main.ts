// Finds out which protections work here, by applying them to itself, and which libraries the
// extensions in its arguments need. It prints its findings after each step, because a container's
// own filter may kill it for a call that it does not know.
import { readFileSync, writeSync } from 'node:fs';
import { messageOf } from '#base/errors.ts';
import { loadLibrary } from '#base/io/system-call.ts';
import type { Support } from './plan.ts';
import {
  dropCapabilities,
  forbidNewPrivileges,
  landlockVersion,
  restrictFiles,
  restrictSystemCalls,
} from './restrict.ts';

let support: Support = {
  landlock: 0,
  seccomp: false,
  capabilities: false,
  libraries: [],
  problems: [],
};

const attempt = (what: string, step: () => Partial<Support>): boolean => {
  const { problems } = support;
  try {
    support = { ...support, ...step() };
  } catch (error) {
    const [reason] = messageOf(error).split('\n');
    support = { ...support, problems: [...problems, `${what}: ${reason}`] };
  }
  writeSync(1, `${JSON.stringify(support)}\n`);
  return support.problems === problems;
};

const mappedLibraries = (): Partial<Support> => {
  const paths = readFileSync('/proc/self/maps', 'utf8').match(/(?<= r-xp .* )\/.*$/gm);
  return { libraries: [...new Set(paths)] };
};

const canLaunch = attempt('the launcher', () => {
  if (process.execve === undefined) throw new Error('this Node.js has no process.execve');
  forbidNewPrivileges();
  return {};
});
if (canLaunch) {
  // The process that uses an extension reports why it cannot be loaded.
  const loaded = process.argv.slice(2).map((path) => {
    try {
      return loadLibrary(path);
    } catch {
      return undefined;
    }
  });
  // This reference keeps the libraries loaded.
  process.once('exit', () => loaded);
  attempt('/proc', mappedLibraries);
  attempt('capabilities', () => {
    dropCapabilities();
    return { capabilities: true };
  });
  attempt('seccomp', () => {
    restrictSystemCalls(true);
    return { seccomp: true };
  });
  attempt('Landlock', () => {
    const landlock = landlockVersion();
    restrictFiles({ read: [], execute: [], write: [], clear: [] }, landlock);
    return { landlock };
  });
}
// An ordinary exit can hang: see `exitNow`.
process.kill(process.pid, 'SIGKILL');
