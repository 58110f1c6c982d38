// How the supported systems differ. Servers run Linux. macOS is for development, and lacks
// confinement, /proc, prlimit and `ulimit -v`. The code asks what the machine offers instead of
// what it is called, so that tests on Linux can take these away.
import { Buffer } from 'node:buffer';
import { existsSync } from 'node:fs';
import { basename, dirname } from 'node:path';

/**
 * The pinned Node.js by `PLATFORM-ARCH`. The builds for macOS reach npm later. A test checks that
 * these match package.json.
 */
export const pinnedRuntimes: Readonly<Record<string, string>> = {
  'darwin-arm64': '26.15.0',
  'darwin-x64': '26.10.0',
  'linux-arm64': '26.15.1',
  'linux-x64': '26.15.1',
};

/** Confining a process needs this, and so does measuring its memory and CPU time. */
export const isLinuxWithProc = (): boolean =>
  process.platform === 'linux' && existsSync('/proc/self/status');

/** What to tell the user of any other system. */
export const developmentOnlyNotice =
  'on this system, nodes are not confined and their memory is not limited: use them only for development';

/**
 * A shell command that limits the address space, in KiB. Node.js reserves several GiB without using
 * them. It fails on macOS, and on Linux if the limit is already lower.
 */
export const limitAddressSpace = 'ulimit -v 16000000 2>/dev/null';

/**
 * A shell command that disables core dumps of the shell's parent, and fails if they stay enabled.
 * macOS cannot change the limits of a running process, but has no core dumps by default.
 */
export const disableParentCoreDumps =
  '/usr/bin/prlimit --pid=$PPID --core=0:0 || [ "$(ulimit -c)" = 0 ]';

/** The longest path in macOS's sockaddr_un. Linux allows four bytes more. */
const socketPathBytesMax = 103;

/**
 * Calls `use` with a name for the Unix socket at `path` that is short enough. For a long path, that
 * is relative to a changed working directory, so `use` must bind, connect or close before it
 * returns. Only for the main thread.
 *
 * @throws a system error if the directory of a long path cannot be entered
 */
export const withSocketName = <Result>(path: string, use: (name: string) => Result): Result => {
  if (Buffer.byteLength(path) <= socketPathBytesMax) return use(path);
  const previous = reachableWorkingDirectory();
  process.chdir(dirname(path));
  try {
    return use(basename(path));
  } finally {
    process.chdir(previous);
  }
};

/** A process cannot return to one that was deleted, or to root's home after `runuser`. */
const reachableWorkingDirectory = (): string => {
  try {
    process.chdir(process.cwd());
    return process.cwd();
  } catch {
    return '/';
  }
};
