// Ends a command on a signal that it does not handle. The kernel does not do that for a container's
// first process, so `docker stop` would wait for its timeout, and Ctrl-C would have no effect.

/** As a shell reports a process that the signal has ended. */
const exitCodeBySignal: Readonly<Record<string, number>> = {
  SIGHUP: 129,
  SIGINT: 130,
  SIGTERM: 143,
};

const isFirstProcess = process.pid === 1;

/** Ends this process with `signal`, unless the command has a listener for it. */
export const exitUnlessHandled = (signal: NodeJS.Signals): void => {
  if (process.listeners(signal).some((listener) => listener !== exitUnlessHandled)) return;
  if (isFirstProcess) process.exit(exitCodeBySignal[signal]);
  process.kill(process.pid, signal);
};

/** Call this before a command adds its own listeners. */
export const restoreDefaultSignals = (): void => {
  if (!isFirstProcess) return;
  for (const signal of Object.keys(exitCodeBySignal)) process.on(signal, exitUnlessHandled);
};
