// Spawns child processes with an IPC pipe and a minimal environment. Children are crash-safe, so
// SIGKILL is used to stop one immediately.

import { type ChildProcess, spawn } from 'node:child_process';
import { type Server, Socket } from 'node:net';
import { inspect } from 'node:util';
import { prepareLaunch } from '#base/confinement/launch.ts';
import type { Rights } from '#base/confinement/rights.ts';
import { supportEnvironment } from '#base/confinement/support.ts';
import { invariant } from '#base/invariant.ts';
import { checkCacheEnvironment } from '#base/io/check-cache.ts';
import { codeCacheEnvironment, writeCodeCache } from '#base/io/code-cache.ts';
import { extensionsEnvironment } from '#base/io/extension-list.ts';
import { relayOutput } from './child-output.ts';
import { exitNow } from './lifecycle.ts';
import type { ByteStream } from './link.ts';

/**
 * Options for every child. They silence node:sqlite's warning and stop SIGUSR1 from opening an
 * unauthenticated debugger port.
 */
export const runtimeOptions = [
  '--disable-warning=ExperimentalWarning',
  '--disable-sigusr1',
] as const;

/** By default glibc keeps freed memory in an arena per thread, about 4 MiB for each process. */
export const runtimeEnvironment = { MALLOC_ARENA_MAX: '1' } as const;

/** For a node and its writer. Under load, V8 would grow each young generation to over 100 MiB. */
export const smallYoungGeneration = '--max-semi-space-size=4';

/** Options for {@link spawnChild}. */
export interface ChildOptions {
  /** The file with the child's main program. */
  readonly file: string;
  /** Further options of the Node runtime, such as the size of its young generation. */
  readonly execArguments: readonly string[];
  /** Shown in process listings; never a secret. */
  readonly title: string;
  /** Opens a Node IPC channel, for passing a listening socket to the child. */
  readonly takesHandle: boolean;
  /** Limits of the shell that starts it, such as `ulimit -c 0`; empty for none. */
  readonly shellLimits: string;
  /** Keeps the child in its parent's process group, so that it is killed with the parent. */
  readonly inGroup?: boolean;
  readonly environment?: Readonly<Record<string, string>>;
  /** Confines the child to a row of `rightsOf`. Without it, the child has its parent's rights. */
  readonly rights?: Rights | undefined;
}

/** A running child and the pipe to it. */
export interface Child {
  readonly pid: number;
  readonly stream: ByteStream;
  readonly process: ChildProcess;
  /** Resolves with the exit status. */
  readonly exited: Promise<{ readonly code: number | null; readonly signal: string | null }>;
  /** SIGKILL. */
  kill(): void;
}

/** The descriptor of the frame pipe in every child. */
const pipeDescriptor = 3;
/** The descriptor of Node's own IPC channel, in a child that takes a handle. */
const handleDescriptor = 4;

const isSocket = (value: unknown): value is Socket => value instanceof Socket;

/** Grandchildren may be stuck in SQLite and would not notice their pipe closing. */
const killGroup = (leader: number): void => {
  try {
    process.kill(-leader, 'SIGKILL');
  } catch {
    // The group is already empty.
  }
};

/** Starts a child; it exits by itself when the pipe closes. */
export const spawnChild = (options: ChildOptions): Child => {
  const { rights, takesHandle } = options;
  const launch =
    rights &&
    prepareLaunch(rights, {
      file: options.file,
      descriptors: takesHandle ? [pipeDescriptor, handleDescriptor] : [pipeDescriptor],
      environment: takesHandle ? { NODE_CHANNEL_FD: String(handleDescriptor) } : {},
    });
  const launcher = launch?.launcher ?? [];
  const command = [
    process.execPath,
    ...launcher,
    ...runtimeOptions,
    ...options.execArguments,
    options.file,
    options.title,
  ];
  const script = [
    ...(options.shellLimits === '' ? [] : [options.shellLimits]),
    // The launcher would read the messages that are meant for the program.
    ...(takesHandle && launcher.length > 0 ? ['unset NODE_CHANNEL_FD'] : []),
  ].join('; ');
  const [file, ...parameters] =
    script === '' ? command : ['/bin/sh', '-c', `${script}; exec "$@"`, 'sh', ...command];
  invariant(file !== undefined, 'a child has a program');
  const child = spawn(file, parameters, {
    stdio: takesHandle
      ? ['ignore', 'pipe', 'pipe', 'pipe', 'ipc']
      : ['ignore', 'pipe', 'pipe', 'pipe'],
    env: {
      TZ: 'UTC',
      LC_ALL: 'C',
      ...runtimeEnvironment,
      ...codeCacheEnvironment(options.file),
      ...extensionsEnvironment(),
      ...checkCacheEnvironment(),
      ...supportEnvironment(),
      ...options.environment,
      ...launch?.environment,
    },
    // A terminal's Ctrl-C goes to the whole group; only the node decides when children stop.
    detached: options.inGroup !== true,
  });
  const exited = new Promise<{ code: number | null; signal: string | null }>((resolve) => {
    child.once('exit', (code, signal) => resolve({ code, signal }));
    child.once('error', () => resolve({ code: 1, signal: null }));
  });
  void exited.then(launch?.cleanUp);
  const { pid } = child;
  if (pid !== undefined) {
    relayOutput([child.stdout, child.stderr].filter(isSocket), { child: options.title, pid });
  }
  if (pid !== undefined && options.inGroup !== true) child.once('exit', () => killGroup(pid));
  // If spawning failed for lack of resources, the child appears to have exited immediately.
  const stream = pid === undefined ? new Socket().destroy() : child.stdio[pipeDescriptor];
  invariant(isSocket(stream), 'the fourth descriptor of a child is a socket');
  return {
    pid: pid ?? 0,
    stream,
    process: child,
    exited,
    kill: () => {
      if (pid !== undefined) child.kill('SIGKILL');
    },
  };
};

/** Opens the pipe to the parent. Call once, in the child. The pipe closes if the child crashes. */
export const pipeToParent = (): ByteStream => {
  writeCodeCache();
  process.on('uncaughtException', (error) => {
    process.stderr.write(`${inspect(error)}\n`);
    exitNow(1);
  });
  return new Socket({ fd: pipeDescriptor, readable: true, writable: true });
};

/** Receives the listening socket that the parent sends as its first message. */
export const handleFromParent = (): Promise<Server> =>
  new Promise((resolve) => {
    process.once('message', (_name: unknown, handle: Server) => resolve(handle));
  });
